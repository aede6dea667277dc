#!/bin/sh
# Gives what root makes in a web root to the web server, and leaves all else alone.
# chown exits with 1 for what is gone again: no failure. The signature keeps the
# handler from being called for its own doing.
#
# chown walks the whole folder, and follows no link. Do not hand it %INCLUDE-LIST%: a folder in
# such a path may be a link to /etc by the time chown runs. Keep fs.protected_hardlinks = 1.
#
#	owner.sh /var/www/site www-data:www-data
set -eu
exec clsync -w3 -t3 -T3 -x1 -W"$1" -Mdirect -Schown --modification-signature uid,gid \
	-- -hRP --from=root "$2" %watch-dir%
