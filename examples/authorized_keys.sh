#!/bin/sh
# Copies the authorized_keys of all homes in SOURCE to those in DESTINATION, and nothing
# else. One that is removed in SOURCE meanwhile is removed in DESTINATION too; one that
# was removed while this did not run stays there. What the rules mean: clsync-rules(5).
#
# A user can put a link to another home in the place of his .ssh, and rsync would follow it. So
# each folder is entered first, and nothing is done unless it is where it should be.
#
#	authorized_keys.sh /mnt/master/home /home
set -eu
copy='
case $3 in */.ssh/authorized_keys) ;; *) exit 0 ;; esac
ssh=$(dirname -- "$3")
[ ! -f "$1/$3" ] || mkdir -p "$2/$ssh" || exit 0
[ -d "$2/$ssh" ] || exit 0
cd -P "$2/$ssh" && [ "$PWD" = "$2/$ssh" ] || { echo "left out, as it leads elsewhere: $2/$ssh" >&2; exit 0; }
if [ -f "$1/$3" ]; then rsync -dptgoI --include=/authorized_keys --exclude="*" "$1/$ssh/" .; else rm -f authorized_keys; fi
'
# 123: one home has failed and said why, which must not stop the others.
exec clsync -w1 -t1 -x123 -Mshell -Sxargs --nul-lists --synclist-simplify -L"${TMPDIR:-/tmp}/clsync-keys-$$" \
	-W"$1" -R/dev/stdin -- -0rn1 -a %INCLUDE-LIST-PATH% sh -c "$copy" sh "$(realpath "$1")" "$(realpath "$2")" <<'RULES'
+w^$
+w^[^/]+$
+W^[^/]+/.ssh$
+f^[^/]+/.ssh/authorized_keys$
-*
RULES
