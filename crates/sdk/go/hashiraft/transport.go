//go:build go1.27

package hashiraft

import (
	"bytes"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"squall"
)

// snapshotBytesPerTimeout extends the timeout of large snapshots, like NetworkTransport's TimeoutScale.
const snapshotBytesPerTimeout = 256 << 10

var errTimeout = errors.New("i/o timeout")

// A transport is a [raft.Transport] that behaves like NetworkTransport on top of Squall's datagrams.
//
// Each RPC or pipeline has its own connection. The requests on a connection are handled once and in order,
// as with TCP, but different connections can overtake each other. A lost message stalls its connection
// until the caller times out.
type transport struct {
	reporter  *reporter
	consumer  chan raft.RPC
	heartbeat func(raft.RPC)
	timeout   time.Duration
	fastPath  bool
	// maxInFlight has the meaning of NetworkTransportConfig.MaxRPCsInFlight.
	maxInFlight int
	submitting  sync.Mutex

	lastConnection uint64
	// pending holds the calls that are waiting for a response.
	pending map[callID]*call
	inbound map[inboundID]*inbound
}

// A callID identifies a request by its connection, which is unique across restarts, and its position.
type callID struct{ Connection, Seq uint64 }

type inboundID struct {
	peer       squall.NodeID
	connection uint64
}

// An inbound is the receiving end of a connection.
type inbound struct {
	next uint64
	// queued holds the requests that have arrived but have not been handled, by position.
	queued map[uint64]*packet
	busy   bool
}

// A packet is a request or a response. At most one of its pointers is set.
type packet struct {
	ID         callID
	IsResponse bool
	Error      string
	Data       []byte

	Append           *raft.AppendEntriesRequest
	AppendResponse   *raft.AppendEntriesResponse
	Vote             *raft.RequestVoteRequest
	VoteResponse     *raft.RequestVoteResponse
	PreVote          *raft.RequestPreVoteRequest
	PreVoteResponse  *raft.RequestPreVoteResponse
	Snapshot         *raft.InstallSnapshotRequest
	SnapshotResponse *raft.InstallSnapshotResponse
	TimeoutNow       *raft.TimeoutNowRequest
}

// A call is a request that is waiting for its response.
type call struct {
	id       callID
	start    time.Time
	timeout  time.Duration
	response chan *packet
}

func newTransport(r *reporter, timeout time.Duration) *transport {
	return &transport{
		reporter:       r,
		consumer:       make(chan raft.RPC),
		timeout:        timeout,
		maxInFlight:    r.node.Int("max-rpcs-in-flight"),
		fastPath:       r.node.Bool("heartbeat-fast-path") && !r.node.WorksAround(queueHeartbeats.Key),
		lastConnection: r.node.Incarnation << 32,
		pending:        map[callID]*call{},
		inbound:        map[inboundID]*inbound{},
	}
}

func (t *transport) Consumer() <-chan raft.RPC              { return t.consumer }
func (t *transport) LocalAddr() raft.ServerAddress          { return address(t.reporter.node.ID) }
func (t *transport) SetHeartbeatHandler(run func(raft.RPC)) { t.heartbeat = run }

func (t *transport) EncodePeer(_ raft.ServerID, peer raft.ServerAddress) []byte { return []byte(peer) }
func (t *transport) DecodePeer(peer []byte) raft.ServerAddress                  { return raft.ServerAddress(peer) }

func (t *transport) AppendEntries(to raft.ServerID, _ raft.ServerAddress, args *raft.AppendEntriesRequest, out *raft.AppendEntriesResponse) error {
	if t.isMuted() {
		return errTimeout
	}
	response, err := t.roundTrip(to, &packet{Append: args})
	return store(out, response.AppendResponse, err)
}

func (t *transport) RequestVote(to raft.ServerID, _ raft.ServerAddress, args *raft.RequestVoteRequest, out *raft.RequestVoteResponse) error {
	response, err := t.roundTrip(to, &packet{Vote: args})
	return store(out, response.VoteResponse, err)
}

func (t *transport) RequestPreVote(to raft.ServerID, _ raft.ServerAddress, args *raft.RequestPreVoteRequest, out *raft.RequestPreVoteResponse) error {
	if args.Term > t.reporter.logs.term() {
		t.reporter.campaign = squall.PreCandidate
	}
	response, err := t.roundTrip(to, &packet{PreVote: args})
	return store(out, response.PreVoteResponse, err)
}

func (t *transport) TimeoutNow(to raft.ServerID, _ raft.ServerAddress, args *raft.TimeoutNowRequest, _ *raft.TimeoutNowResponse) error {
	_, err := t.roundTrip(to, &packet{TimeoutNow: args})
	return err
}

func (t *transport) InstallSnapshot(to raft.ServerID, _ raft.ServerAddress, args *raft.InstallSnapshotRequest, out *raft.InstallSnapshotResponse, source io.Reader) error {
	data, err := io.ReadAll(source)
	if err != nil {
		return err
	}
	t.reporter.node.Emit(squall.SnapshotSent{To: nodeID(to), Index: args.LastLogIndex})
	response, err := t.roundTrip(to, &packet{Snapshot: args, Data: data})
	return store(out, response.SnapshotResponse, err)
}

// store copies a response to the caller's struct, unless the call failed.
func store[T any](out, response *T, err error) error {
	if err != nil {
		return err
	}
	if response == nil {
		return errors.New("the response has the wrong type")
	}
	*out = *response
	return nil
}

func (t *transport) roundTrip(to raft.ServerID, request *packet) (*packet, error) {
	t.lastConnection++
	request.ID = callID{Connection: t.lastConnection}
	return t.wait(t.begin(to, request), nil)
}

func (t *transport) begin(to raft.ServerID, request *packet) *call {
	timeout := t.timeout * time.Duration(1+len(request.Data)/snapshotBytesPerTimeout)
	c := &call{id: request.ID, start: time.Now(), timeout: timeout, response: make(chan *packet, 1)}
	t.pending[c.id] = c
	t.send(nodeID(to), request, summarizeRequest(request))
	return c
}

// wait returns the response to a call. The packet is empty if the call times out or cancel is closed.
func (t *transport) wait(c *call, cancel <-chan struct{}) (*packet, error) {
	defer delete(t.pending, c.id)
	select {
	case response := <-c.response:
		if response.Error != "" {
			return response, errors.New(response.Error)
		}
		return response, nil
	case <-time.After(c.timeout - time.Since(c.start)):
		return &packet{}, errTimeout
	case <-cancel:
		return &packet{}, raft.ErrPipelineShutdown
	}
}

func (t *transport) send(to squall.NodeID, p *packet, message squall.Message) {
	t.reporter.poll()
	message.To, message.Body = to, encode(p)
	t.reporter.node.Send(message)
}

func (t *transport) receive(from squall.NodeID, body []byte) {
	p := &packet{}
	if decode(body, p) != nil {
		return
	}
	if p.IsResponse {
		if c := t.pending[p.ID]; c != nil && len(c.response) == 0 {
			c.response <- p
		}
		return
	}
	id := inboundID{from, p.ID.Connection}
	connection := t.inbound[id]
	if connection == nil {
		connection = &inbound{queued: map[uint64]*packet{}}
		t.inbound[id] = connection
	}
	if p.ID.Seq < connection.next {
		return
	}
	connection.queued[p.ID.Seq] = p
	if !connection.busy {
		connection.busy = true
		go t.drain(from, connection)
	}
}

// drain handles a connection's requests in order, until the next one is missing.
func (t *transport) drain(from squall.NodeID, connection *inbound) {
	for request := connection.queued[connection.next]; request != nil; request = connection.queued[connection.next] {
		delete(connection.queued, connection.next)
		connection.next++
		t.handle(from, request)
	}
	connection.busy = false
}

func (t *transport) handle(from squall.NodeID, request *packet) {
	var rpc raft.RPC
	switch {
	case request.Append != nil:
		rpc.Command = request.Append
	case request.Vote != nil:
		rpc.Command = request.Vote
	case request.PreVote != nil:
		rpc.Command = request.PreVote
	case request.Snapshot != nil:
		rpc.Command, rpc.Reader = request.Snapshot, bytes.NewReader(request.Data)
	case request.TimeoutNow != nil:
		rpc.Command = request.TimeoutNow
	default:
		return
	}
	var result raft.RPCResponse
	if t.fastPath && isHeartbeat(request.Append) {
		result = respond(rpc, t.heartbeat)
	} else {
		result = t.submit(rpc)
	}
	response := &packet{ID: request.ID, IsResponse: true}
	if result.Error != nil {
		response.Error = result.Error.Error()
	}
	message := squall.Message{Name: "TimeoutNowResponse"}
	switch r := result.Response.(type) {
	case *raft.AppendEntriesResponse:
		response.AppendResponse = r
		message = summarizeResponse(squall.MsgAppendResponse, "AppendEntriesResponse", r.Term, r.Success)
		switch {
		case isHeartbeat(request.Append):
			message.Kind = squall.MsgHeartbeatResponse
		case r.Success:
			// LastLog is the last index before the append, and the leader ignores it on success.
			message.Index = new(request.Append.PrevLogEntry + uint64(len(request.Append.Entries)))
		default:
			message.Index = &request.Append.PrevLogEntry
		}
	case *raft.RequestVoteResponse:
		response.VoteResponse = r
		message = summarizeResponse(squall.MsgVoteResponse, "RequestVoteResponse", r.Term, r.Granted)
		// The library can repeat a recovered vote without storing it again.
		if t.reporter.poll(); r.Granted && r.Term == t.reporter.role.Term {
			t.reporter.voted(squall.Voted{Term: r.Term, Candidate: from})
		}
	case *raft.RequestPreVoteResponse:
		response.PreVoteResponse = r
		message = summarizeResponse(squall.MsgPreVoteResponse, "RequestPreVoteResponse", r.Term, r.Granted)
	case *raft.InstallSnapshotResponse:
		response.SnapshotResponse = r
		message = summarizeResponse(squall.MsgAppendResponse, "InstallSnapshotResponse", r.Term, r.Success)
		message.Index = &request.Snapshot.LastLogIndex
	}
	t.send(from, response, message)
}

func (t *transport) enqueue(rpc raft.RPC) { t.consumer <- rpc }

// respond passes a request to a handler in the library, and waits for the response.
func respond(rpc raft.RPC, handler func(raft.RPC)) raft.RPCResponse {
	results := make(chan raft.RPCResponse, 1)
	rpc.RespChan = results
	handler(rpc)
	return <-results
}

// isHeartbeat reports whether NetworkTransport would treat a request as a heartbeat.
func isHeartbeat(r *raft.AppendEntriesRequest) bool {
	return r != nil && r.PrevLogEntry == 0 && r.PrevLogTerm == 0 && len(r.Entries) == 0 && r.LeaderCommitIndex == 0
}

func summarizeRequest(p *packet) squall.Message {
	switch {
	case isHeartbeat(p.Append):
		return squall.Message{Kind: squall.MsgHeartbeat, Name: "AppendEntries", Term: &p.Append.Term}
	case p.Append != nil:
		r := p.Append
		return squall.Message{
			Kind: squall.MsgAppend, Name: "AppendEntries", Term: &r.Term,
			Index: &r.PrevLogEntry, LogTerm: &r.PrevLogTerm, Commit: &r.LeaderCommitIndex, Entries: new(len(r.Entries)),
		}
	case p.Vote != nil:
		r := p.Vote
		return squall.Message{Kind: squall.MsgVote, Name: "RequestVote", Term: &r.Term, Index: &r.LastLogIndex, LogTerm: &r.LastLogTerm}
	case p.PreVote != nil:
		r := p.PreVote
		return squall.Message{Kind: squall.MsgPreVote, Name: "RequestPreVote", Term: &r.Term, Index: &r.LastLogIndex, LogTerm: &r.LastLogTerm}
	case p.Snapshot != nil:
		r := p.Snapshot
		return squall.Message{Kind: squall.MsgSnapshot, Name: "InstallSnapshot", Term: &r.Term, Index: &r.LastLogIndex, LogTerm: &r.LastLogTerm}
	}
	return squall.Message{Kind: squall.MsgTimeoutNow, Name: "TimeoutNow"}
}

func summarizeResponse(kind squall.MessageKind, name string, term uint64, success bool) squall.Message {
	return squall.Message{Kind: kind, Name: name, Term: &term, Reject: new(!success)}
}

func (t *transport) AppendEntriesPipeline(to raft.ServerID, _ raft.ServerAddress) (raft.AppendPipeline, error) {
	if t.maxInFlight < 2 {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	t.lastConnection++
	// One request is with the sender and one with the collector, so the channels hold the rest.
	requests, responses := t.maxInFlight-2, t.maxInFlight-2
	if t.reporter.node.WorksAround(bufferPipeline.Key) {
		responses += pipelineBuffer
	}
	p := &pipeline{
		transport: t, to: to, next: callID{Connection: t.lastConnection},
		inFlight: make(chan *appendFuture, requests), done: make(chan raft.AppendFuture, responses), closed: make(chan struct{}),
	}
	go p.collect()
	return p, nil
}

// A pipeline sends AppendEntries requests on one connection without waiting for the responses.
type pipeline struct {
	transport *transport
	to        raft.ServerID
	next      callID
	inFlight  chan *appendFuture
	done      chan raft.AppendFuture
	closed    chan struct{}
}

func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.done }

func (p *pipeline) Close() error {
	close(p.closed)
	for len(p.inFlight) > 0 {
		delete(p.transport.pending, (<-p.inFlight).call.id)
	}
	return nil
}

func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, out *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if p.transport.isMuted() {
		return nil, errTimeout
	}
	future := &appendFuture{call: p.transport.begin(p.to, &packet{ID: p.next, Append: args}), request: args, response: out, ready: make(chan struct{})}
	p.next.Seq++
	select {
	case p.inFlight <- future:
		return future, nil
	case <-p.closed:
		return nil, raft.ErrPipelineShutdown
	}
}

// collect passes the responses to the library in order. As with NetworkTransport, a failed call is passed on
// too, and its empty response makes the library close the pipeline.
func (p *pipeline) collect() {
	for {
		select {
		case future := <-p.inFlight:
			response, err := p.transport.wait(future.call, p.closed)
			future.err = store(future.response, response.AppendResponse, err)
			close(future.ready)
			select {
			case p.done <- future:
			case <-p.closed:
				return
			}
		case <-p.closed:
			return
		}
	}
}

type appendFuture struct {
	call     *call
	request  *raft.AppendEntriesRequest
	response *raft.AppendEntriesResponse
	ready    chan struct{}
	err      error
}

func (f *appendFuture) Start() time.Time                      { return f.call.start }
func (f *appendFuture) Request() *raft.AppendEntriesRequest   { return f.request }
func (f *appendFuture) Response() *raft.AppendEntriesResponse { return f.response }

func (f *appendFuture) Error() error {
	<-f.ready
	return f.err
}
