#!/bin/sh
# Starts the program $RAFTEXAMPLE. With --join its first start makes a log and panics; the second start joins.
case "$*" in
*--join*) [ -d "raftexample-$2" ] || "$RAFTEXAMPLE" "$@" ;;
esac
exec "$RAFTEXAMPLE" "$@"
