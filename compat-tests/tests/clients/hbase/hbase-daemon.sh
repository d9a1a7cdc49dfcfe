#!/bin/bash
# Stands in for HBase's script, which Maven Central lacks. It runs in a member's directory, where
# ./java-command has the command line of HQuorumPeer's JVM, one word per line.
set -eu
case "$*" in
"start zookeeper")
    mapfile -t words <java-command
    "${words[@]}" >>hquorumpeer.log 2>&1 </dev/null &
    echo $! >hquorumpeer.pid
    ;;
"stop zookeeper")
    pid=$(cat hquorumpeer.pid)
    kill "$pid"
    while [ -e "/proc/$pid/exe" ]; do sleep 0.1; done
    rm hquorumpeer.pid
    ;;
*) exit 1 ;;
esac
