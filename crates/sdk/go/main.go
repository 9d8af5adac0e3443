//go:build go1.27

package squall

import (
	"bytes"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"time"
)

// Main speaks the subprocess protocol on standard input and output until Squall closes them.
// Call it from the program's main function.
func Main(system System) {
	in, out := os.Stdin, os.Stdout
	// Turn stray prints into log lines instead of protocol errors.
	os.Stdout = os.Stderr
	if err := (&server{system: system, runtime: newRuntime()}).serve(in, out); err != nil {
		fmt.Fprintln(os.Stderr, "squall:", err)
		os.Exit(2)
	}
}

// A scheduler controls the goroutines, clock and randomness of the process.
type scheduler interface {
	// begin starts a turn. The times are in nanoseconds since the start of the run.
	begin(wall, monotonic int64, seed, turn uint64)
	// settle runs all other goroutines until they are blocked, and returns the time until the next timer
	// fires, or 0 if there is none.
	settle() time.Duration
	// onEscape sets the function that is told when the program tries to write a real file or open a socket.
	onEscape(func(what string))
}

// A server translates between the protocol and a node's handler.
type server struct {
	system  System
	runtime scheduler
	node    *Node
	handler Handler
	seed    uint64
	// wall is the node's clock at the latest turn. monotonic follows it, except for jumps.
	wall, monotonic int64
	// wakeAt is the monotonic time for which the simulator's timer is set, or 0. That one timer stands in
	// for all of the runtime's timers.
	wakeAt int64
}

type lineJSON struct {
	Turn   uint64      `json:"turn"`
	Now    int64       `json:"now"`
	Jump   int64       `json:"clock_jump"`
	Inputs []inputJSON `json:"inputs"`

	Describe *struct{} `json:"describe"`
	Boot     *bootJSON `json:"boot"`
	Step     *struct {
		Model    string `json:"model"`
		State    string `json:"state"`
		Call     string `json:"call"`
		Argument string `json:"argument"`
	} `json:"step"`
	Generate *struct {
		Model  string `json:"model"`
		Seed   uint64 `json:"seed,string"`
		Client uint64 `json:"client"`
		Number uint64 `json:"number"`
	} `json:"generate"`
}

type bootJSON struct {
	Node
	Now     int64                     `json:"now"`
	Seed    uint64                    `json:"seed,string"`
	Options map[string]jsontext.Value `json:"options"`
	Bug     string                    `json:"bug"`
}

type inputJSON struct {
	Timer    string       `json:"timer"`
	Message  *messageJSON `json:"message"`
	Request  *Request     `json:"request"`
	Delivery *struct {
		Token     uint64 `json:"token"`
		Delivered bool   `json:"delivered"`
	} `json:"delivery"`
	Link       *linkJSON       `json:"link"`
	Reset      *linkJSON       `json:"reset"`
	DiskFailed *DiskError      `json:"disk_failed"`
	Completed  *completionJSON `json:"completed"`
	Stop       *struct{}       `json:"stop"`
}

type messageJSON struct {
	From NodeID `json:"from"`
	Body []byte `json:"body"`
}

type completionJSON struct {
	Token   uint64     `json:"token"`
	Failure *DiskError `json:"failure"`
}

type linkJSON struct {
	Peer NodeID `json:"peer"`
	Up   bool   `json:"up"`
}

func (s *server) serve(in io.Reader, out io.Writer) error {
	// The buffer only grows when it is full, so that allocations don't depend on how the pipe splits a line.
	// Addresses would otherwise differ between runs, and with them the order of maps with pointer keys.
	line, response := make([]byte, 0, 64<<10), []byte(nil)
	for {
		if len(line) == cap(line) {
			line = slices.Grow(line, len(line))
		}
		n, err := in.Read(line[len(line):cap(line)])
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		line = line[:len(line)+n]
		// Squall waits for the response before it writes the next line.
		if !bytes.HasSuffix(line, []byte("\n")) {
			continue
		}
		if response, err = s.respond(line, response[:0]); err != nil {
			return err
		}
		response, line = append(response, '\n'), line[:0]
		if _, err := out.Write(response); err != nil {
			return err
		}
	}
}

// respond handles one line from Squall, and appends the response to out.
func (s *server) respond(text, out []byte) ([]byte, error) {
	if s.runtime == nil {
		return nil, errors.New("this program lacks the deterministic runtime; build it with `go run squall/cmd/squall-go build`")
	}
	var line lineJSON
	if err := json.Unmarshal(text, &line, wireFormat); err != nil {
		return nil, fmt.Errorf("invalid request: %w", err)
	}
	switch {
	case line.Describe != nil:
		return s.describe()
	case line.Step != nil:
		step := line.Step
		state, result := s.model(step.Model).Step(step.State, step.Call, step.Argument)
		return json.Marshal(map[string]string{"state": state, "result": result}, wireFormat)
	case line.Generate != nil:
		generate := line.Generate
		random := rand.New(rand.NewPCG(generate.Seed, 0))
		call := s.model(generate.Model).Generate(random, generate.Client, generate.Number)
		return json.Marshal(map[string]string{"call": call}, wireFormat)
	case line.Boot != nil:
		s.boot(line.Boot)
	default:
		s.turn(&line)
	}
	return s.finishTurn(line.Turn, out), nil
}

func (s *server) describe() ([]byte, error) {
	var events []string
	for _, event := range s.system.Events {
		events = append(events, event.kind())
	}
	system := s.system
	if slices.ContainsFunc(system.Options, func(option Option) bool { return option.Workaround }) {
		all := Workaround(workaroundsKey, "Whether any workaround is active. Turn this off to test the library itself.")
		all.Workaround = false
		system.Options = append(slices.Clip(system.Options), all)
	}
	return jsonv1.Marshal(struct {
		Protocol int `json:"protocol"`
		System
		Events []string `json:"raft_events,omitempty"`
	}{ProtocolVersion, system, events})
}

func (s *server) model(name string) Model {
	return s.system.Models[slices.IndexFunc(s.system.Models, func(m Model) bool { return m.Name == name })]
}

func (s *server) boot(boot *bootJSON) {
	n := &boot.Node
	n.options, n.bug, n.isActive = boot.Options, boot.Bug, map[string]bool{}
	n.submissions, n.deliveries = map[uint64]chan error{}, map[uint64]func(bool){}
	// A delivery report can be for a message from before a restart, so tokens must be unique across restarts.
	n.lastToken = n.Incarnation << 32
	s.node, s.seed, s.wall, s.monotonic = n, boot.Seed, boot.Now, boot.Now
	s.runtime.begin(s.wall, s.monotonic, s.seed, 0)
	s.runtime.onEscape(func(what string) { n.Halt(unsupported, what) })
	go func() {
		handler, err := s.system.Start(n)
		n.hasStarted = true
		if halt, ok := errors.AsType[*Halt](err); ok {
			n.Halt(halt.Reason, halt.Detail)
		} else if err != nil {
			n.Halt(Library, err.Error())
		} else {
			s.handler = handler
		}
	}()
}

func (s *server) turn(line *lineJSON) {
	s.monotonic += max(line.Now-s.wall-line.Jump, 0)
	s.wall = line.Now
	if slices.ContainsFunc(line.Inputs, func(input inputJSON) bool { return input.Timer != "" }) {
		// If the drift changed in the meantime, the timer fires before the deadline appears to be reached.
		s.monotonic, s.wakeAt = max(s.monotonic, s.wakeAt), 0
	}
	s.runtime.begin(s.wall, s.monotonic, s.seed, line.Turn)
	for _, input := range line.Inputs {
		s.deliver(input)
	}
}

func (s *server) deliver(input inputJSON) {
	n := s.node
	links, _ := s.handler.(LinkHandler)
	switch {
	case input.Message != nil && s.handler != nil:
		s.handler.Receive(input.Message.From, input.Message.Body)
	case input.Request != nil:
		input.Request.node = n
		if s.handler == nil {
			input.Request.Redirect(0)
		} else {
			go s.handler.Serve(input.Request)
		}
	case input.Completed != nil:
		done := n.submissions[input.Completed.Token]
		delete(n.submissions, input.Completed.Token)
		if failure := input.Completed.Failure; failure != nil {
			n.hasDiskFailed = true
			done <- failure
		}
		close(done)
	case input.Delivery != nil && n.deliveries[input.Delivery.Token] != nil:
		callback := n.deliveries[input.Delivery.Token]
		delete(n.deliveries, input.Delivery.Token)
		callback(input.Delivery.Delivered)
	case input.Link != nil && links != nil:
		links.LinkChanged(input.Link.Peer, input.Link.Up)
	case input.Reset != nil && links != nil:
		links.LinkReset(input.Reset.Peer)
	case input.DiskFailed != nil:
		n.Halt(DiskFailed, input.DiskFailed.Error())
	case input.Stop != nil:
		go func() {
			if stopper, ok := s.handler.(Stopper); ok {
				stopper.Stop()
			}
			n.Halt(Stopped, "asked to stop")
		}()
	}
}

// finishTurn runs the node until it is idle, and appends the response with its effects to out.
func (s *server) finishTurn(turn uint64, out []byte) []byte {
	next := s.runtime.settle()
	if s.handler != nil {
		s.handler.Flush()
		next = s.runtime.settle()
	}

	response := bytes.NewBuffer(fmt.Appendf(out, `{"turn":%d,"effects":[`, turn))

	// The timer comes first, so that blocking file operations don't delay it.
	if wakeAt := s.monotonic + int64(next); next > 0 && wakeAt != s.wakeAt {
		s.wakeAt = wakeAt
		fmt.Fprintf(response, `{"set_timer":{"name":"runtime","after":%d}},`, int64(next))
	} else if next == 0 && s.wakeAt != 0 {
		s.wakeAt = 0
		response.WriteString(`{"cancel_timer":{"name":"runtime"}},`)
	}

	response.Write(s.node.effects.Bytes())
	s.node.effects.Reset()
	return append(bytes.TrimSuffix(response.Bytes(), []byte(",")), "]}"...)
}
