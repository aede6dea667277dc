# fish completion for clsync(1); made from the table of options: go test ./packaging -update

function __clsync_classic
	set -l said (commandline -opc)
	test (count $said) -lt 2; or string match -q -- '-*' $said[2]
end

# A first word that is no option is a sub-command, which knows its own arguments.
function __clsync_commands
	set -l said (commandline -opc)
	if test (count $said) -ge 2; and string match -q -- '-*' $said[2]
		return
	end
	$said[1] __complete $said[2..-1] (commandline -ct) 2>/dev/null | string match -v -r '^:'
end

complete -c clsync -f -a '(__clsync_commands)'
complete -c clsync -n __clsync_classic -s W -l watch-dir -x -a '(__fish_complete_directories)' -d 'Folder to watch; must be given'
complete -c clsync -n __clsync_classic -s D -l destination-dir -x -a '(__fish_complete_directories)' -d 'Where to: a folder, [user@]host:path, host::module or rsync://; the handler\'s if its arguments are given'
complete -c clsync -n __clsync_classic -s S -l sync-handler -x -a '(__fish_complete_command)' -d 'Program that is run; looked up in PATH (default: rsync for rsyncdirect, cp for direct)'
complete -c clsync -n __clsync_classic -s M -l mode -x -a 'simple direct shell rsyncshell rsyncdirect helper' -d 'How the handler is told; must be given: simple, direct, shell, rsyncshell, rsyncdirect, helper'
complete -c clsync -n __clsync_classic -s R -l rules-file -r -F -d 'Which paths count: see clsync-rules(5)'
complete -c clsync -n __clsync_classic -s l -l label -x -d 'Name of this instance; handlers and hooks get it (default: nolabel)'
complete -c clsync -n __clsync_classic -s p -l threading -x -a 'off safe full' -d 'Handlers side by side: off, safe (never two for one path), full (default: off)'
complete -c clsync -n __clsync_classic -s t -l delay-collect -x -d 'Gather changes for that long, from the first one (default: 30)'
complete -c clsync -n __clsync_classic -s T -l delay-collect-bigfile -x -d 'The same for big files (default: 1800)'
complete -c clsync -n __clsync_classic -s B -l threshold-bigfile -x -d 'A file greater than this is big; 0: none is (default: 134217728)'
complete -c clsync -n __clsync_classic -s w -l delay-sync -x -d 'Least time between the starts of two syncs, and between two tries (default: 30)'
complete -c clsync -n __clsync_classic -l max-iterations -x -d 'End after N runs: 1 is the initial sync alone; 0: never (default: 0)'
complete -c clsync -n __clsync_classic -s r -l retries -x -d 'Tries per sync; 0: for ever, with growing pauses. After the last one the program ends with the handler\'s exit code (default: 1)'
complete -c clsync -n __clsync_classic -l ignore-failures -d 'Go on after a failed sync; its paths stay queued. With --retries=0 a mirror outlives any outage of its target'
complete -c clsync -n __clsync_classic -s x -l ignore-exitcode -x -d 'Exit codes of the handler that are no failure; 0 forgets those before it'
complete -c clsync -n __clsync_classic -s k -l timeout-sync -x -d 'Kill a handler that takes longer; that is a failure with code 62; 0: never (default: 86400)'
complete -c clsync -n __clsync_classic -s F -l full-initialsync -d 'The initial sync ignores the rules'
complete -c clsync -n __clsync_classic -l only-initialsync -d 'Sync once, watch nothing, end'
complete -c clsync -n __clsync_classic -l skip-initialsync -d 'No initial sync'
complete -c clsync -n __clsync_classic -l exit-on-no-events -d 'Sync, again at once while something changes, and end when nothing does'
complete -c clsync -n __clsync_classic -l sync-on-quit -d 'Sync what has been noticed before ending; this is always done'
complete -c clsync -n __clsync_classic -l allow-empty-source -d 'Let an empty source empty the destination; else that waits, because an unmounted source looks the same'
complete -c clsync -n __clsync_classic -s L -l lists-dir -x -a '(__fish_complete_directories)' -d 'Folder for list files; made if missing, and removed at the end then (default: a new one in $TMPDIR)'
complete -c clsync -n __clsync_classic -s U -l dont-unlink-lists -d 'Keep the list files'
complete -c clsync -n __clsync_classic -l rsync-inclimit -x -d 'Split batches so that no include list has many more lines than this; 0: never (default: 20000)'
complete -c clsync -n __clsync_classic -l rsync-prefer-include -d 'Name all that is included where a recursive sync would name what is excluded'
complete -c clsync -n __clsync_classic -l have-recursive-sync -d 'Hand the watched folder at the start, and later new ones about whose content no rule speaks, over whole, as an "initialsync" (not for rsync modes)'
complete -c clsync -n __clsync_classic -l synclist-simplify -d 'Lists hold paths only (not for rsync modes)'
complete -c clsync -n __clsync_classic -l nul-lists -d 'End the lines of lists with NUL: any name can be told (mode shell)'
complete -c clsync -n __clsync_classic -l monitor -x -a 'inotify fanotify kqueue poll' -d 'inotify, fanotify, kqueue, or poll, which looks at everything again and again (default: the best there is)'
complete -c clsync -n __clsync_classic -l modification-signature -x -a '* dev ino mode nlink uid gid rdev size blksize blocks atime mtime ctime' -d 'Hand over only what differs in these fields of stat since it was handed over; *: what really changed'
complete -c clsync -n __clsync_classic -l one-file-system -d 'Do not go into other file systems, and tell rsync so'
complete -c clsync -n __clsync_classic -s X -l exclude-mount-points -d 'The same, and leave the mount points out (rsync modes)'
complete -c clsync -n __clsync_classic -l exit-on-sync-skipping -d 'End with code 75 if events were lost, instead of looking at everything again'
complete -c clsync -n __clsync_classic -s b -l background -d 'Go into the background once all is set up'
complete -c clsync -n __clsync_classic -s z -l pid-file -r -F -d 'Write the process ID there, and lock it: only one instance has it'
complete -c clsync -n __clsync_classic -l status-file -r -F -d 'Keep the state there, as one word'
complete -c clsync -n __clsync_classic -l standby-file -r -F -d 'No sync starts while this file exists'
complete -c clsync -n __clsync_classic -s H -l config-file -r -F -d 'Configuration: see clsync.conf(5); /NULL/ is none (default: the first of ~/.clsync.conf, /etc/clsync/clsync.conf, /etc/clsync.conf, and the last two in /usr/local)'
complete -c clsync -n __clsync_classic -s K -l config-block -x -d 'Block of the configuration (default: default)'
complete -c clsync -n __clsync_classic -l config-block-inherits -x -d 'Block that fills in what the block does not say'
complete -c clsync -n __clsync_classic -l custom-signals -x -d 'On that signal read the configuration again, and put what this block says over that and the command line; 0 forgets those before it'
complete -c clsync -n __clsync_classic -s Y -l output -x -a 'stderr stdout syslog' -d 'Where messages go: stderr, stdout, syslog (default: stderr)'
complete -c clsync -n __clsync_classic -s d -l debug -d 'Say more: 1 what is run; 2 each path handed over, too; 3 each change found; 4 what the monitor says; 5 each turn of the loop; given several times it counts'
complete -c clsync -n __clsync_classic -s v -l verbose -d 'Say at most: 1 errors, 2 warnings, 3 the rest (default: 3)'
complete -c clsync -n __clsync_classic -s q -l quiet -d 'Say nothing'
complete -c clsync -n __clsync_classic -l dump-dir -x -a '(__fish_complete_directories)' -d 'Folder that signal 29 makes and writes the state to, as JSON (default: /tmp/clsync-dump-%label%)'
complete -c clsync -n __clsync_classic -s s -l socket -r -F -d 'Control socket, speaking JSON'
complete -c clsync -n __clsync_classic -l socket-own -x -a '(__fish_complete_users)' -d 'Owner of the control socket'
complete -c clsync -n __clsync_classic -l socket-mod -x -d 'Mode of the control socket; who may write to it can have folders made anywhere (default: 600)'
complete -c clsync -n __clsync_classic -s h -l help -d 'Print this'
complete -c clsync -n __clsync_classic -s V -l version -d 'Print the version'
complete -c clsync -n __clsync_classic -l pre-exit-hook -x -a '(__fish_complete_command)' -d 'Run with the label before the end of --exit-on-no-events, or by signal QUIT; what it changes is synced'
complete -c clsync -n __clsync_classic -l exit-hook -x -a '(__fish_complete_command)' -d 'Run with the label after a good end'
complete -c clsync -n __clsync_classic -s u -l uid -x -a '(__fish_complete_users)' -d 'Become this user (default: stay who it is)'
complete -c clsync -n __clsync_classic -s g -l gid -x -a '(__fish_complete_groups)' -d 'Become this group (default: stay)'
complete -c clsync -n __clsync_classic -l sync-handler-uid -x -a '(__fish_complete_users)' -d 'Run handlers as this user (default: as clsync was started)'
complete -c clsync -n __clsync_classic -l sync-handler-gid -x -a '(__fish_complete_groups)' -d 'Run handlers as this group (default: as clsync was started)'
