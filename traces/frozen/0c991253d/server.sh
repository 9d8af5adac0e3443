# A server that reports the stored Raft events, and then a state that differs on n1.
while read -r event; do echo "$event" >> "$SQUALL_RAFT_EVENTS"; done < "$2"
echo started > state
echo ready
sleep 0.3

digest=33
if [ "$1" = 1 ]; then echo "skipping an entry"; digest=22; fi
echo "{\"raft\":{\"apply\":{\"index\":3,\"term\":1,\"digest\":$digest}}}" >> "$SQUALL_RAFT_EVENTS"
exec sleep 100000
