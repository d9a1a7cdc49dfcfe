#!/bin/bash
# Stands in for HBase's script, which Maven Central lacks. It runs in a member's directory, where
# ./java-command has the command line of HQuorumPeer's JVM, one word per line.
set -eu
# The test stops the process in this file when it ends.
pid_file=data/zookeeper_server.pid
case "$*" in
"start zookeeper")
    mapfile -t words <java-command
    "${words[@]}" >>hquorumpeer.log 2>&1 </dev/null &
    echo $! >"$pid_file"
    ;;
"stop zookeeper")
    pid=$(cat "$pid_file")
    kill "$pid"
    while [ -e "/proc/$pid/exe" ]; do sleep 0.1; done
    rm "$pid_file"
    ;;
*) exit 1 ;;
esac
