#!/usr/bin/env bash
# Deletes old snapshots and transaction logs: `zkCleanup.sh -n 3`, or in another directory `zkCleanup.sh DIR -n 3`.
#
# Linked to from elsewhere it finds its neighbours only through ZOOBINDIR; call it by its path.

ZOOBIN="${BASH_SOURCE-$0}"
ZOOBIN="$(dirname "$ZOOBIN")"
ZOOBINDIR="$(cd "$ZOOBIN" && pwd)"

if [ -e "$ZOOBIN/../libexec/zkEnv.sh" ]; then
  . "$ZOOBINDIR/../libexec/zkEnv.sh"
else
  . "$ZOOBINDIR/zkEnv.sh"
fi

# Only the program reads zoo.cfg. This sets dataDir and dataLogDir.
dataDir="" dataLogDir=""
if [ -e "$ZOOCFG" ] || [ ! -d "$1" ]; then
  located="$("$OXKEEPER" locate -- "$ZOOCFG")" || exit 1
  eval "$located"
fi

# One of the two configured directories stands for both.
if [ -n "$dataLogDir" ] && [ ! -d "$2" ] && { [ "$1" -ef "$dataDir" ] || [ "$1" -ef "$dataLogDir" ]; }; then
  shift
fi

# The snapshots of another server must not decide about the logs of the configured one.
if [ -d "$1" ] && [ ! "$1" -ef "$dataDir" ]; then
  exec "$OXKEEPER" org.apache.zookeeper.server.PurgeTxnLog "$@"
fi

if [ -z "$dataLogDir" ]; then
  exec "$OXKEEPER" org.apache.zookeeper.server.PurgeTxnLog "$dataDir" $*
else
  exec "$OXKEEPER" org.apache.zookeeper.server.PurgeTxnLog "$dataLogDir" "$dataDir" $*
fi
