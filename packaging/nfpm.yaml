# tools/package/build runs nfpm in a folder that has usr/ and scripts/.
name: clsync
arch: ${ARCH}
version: ${VERSION}
section: admin
priority: optional
maintainer: The clsync authors <clsync@users.noreply.github.com>
homepage: https://github.com/clsync/clsync
license: MIT
description: |
  keeps folders the same on several servers
  Replicates file trees in all directions between Linux servers, with all
  attributes, and fails over LXC containers. It also runs the command lines
  and configuration files of clsync 0.4.5.
# An observer needs no rsync, nor does every handler of the classic mode.
recommends:
  - rsync
contents:
  - {src: usr/bin/clsync, dst: /usr/bin/clsync}
  - {src: usr/lib/systemd/system/*, dst: /usr/lib/systemd/system/}
  - {src: usr/share/man, dst: /usr/share/man}
  - {src: usr/share/doc/clsync, dst: /usr/share/doc/clsync, type: tree}
  - {src: usr/share/clsync, dst: /usr/share/clsync, type: tree}
  - {src: usr/share/bash-completion/completions/clsync, dst: /usr/share/bash-completion/completions/}
  - {src: usr/share/fish/vendor_completions.d/clsync.fish, dst: /usr/share/fish/vendor_completions.d/}
  - {src: usr/share/zsh/site-functions/_clsync, dst: /usr/share/zsh/vendor-completions/, packager: deb}
  - {src: usr/share/zsh/site-functions/_clsync, dst: /usr/share/zsh/site-functions/, packager: rpm}
scripts:
  postinstall: scripts/postinstall
  preremove: scripts/preremove
  postremove: scripts/postremove
# By default it names the machine that has built it.
rpm:
  buildhost: clsync
