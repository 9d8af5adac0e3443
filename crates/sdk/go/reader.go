//go:build go1.27

package squall

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"math"
	"strconv"
	"time"
)

// parseLine decodes one line from Squall.
//
// Most libraries need less time to handle a line than encoding/json needs to decode it, partly because
// each new process has to analyze the types again. A [reader] therefore decodes the common lines directly.
// It leaves the others to encoding/json, such as those with a rare input or an escape sequence.
func parseLine(text []byte) (lineJSON, error) {
	r := reader{rest: text}
	if line := r.line(); !r.hasGivenUp {
		return line, nil
	}

	var line lineJSON
	err := json.Unmarshal(text, &line)
	return line, err
}

// A reader consumes compact JSON from the start of a text. Once it has given up, its results are meaningless.
type reader struct {
	rest       []byte
	hasGivenUp bool
}

func (r *reader) line() (line lineJSON) {
	for r.expect('{'); r.hasMore('}'); {
		switch string(r.key()) {
		case "turn":
			line.Turn = r.number()
		case "now":
			line.Now = r.signed()
		case "inputs":
			line.Inputs = make([]inputJSON, 0, 1)
			for r.expect('['); r.hasMore(']'); {
				line.Inputs = append(line.Inputs, r.input())
			}
		case "boot":
			line.Boot = r.boot()
		default:
			r.giveUp()
		}
	}
	return line
}

func (r *reader) boot() *bootJSON {
	boot := &bootJSON{}
	for r.expect('{'); r.hasMore('}'); {
		switch key := r.key(); string(key) {
		case "id":
			boot.ID = r.number()
		case "incarnation":
			boot.Incarnation = r.number()
		case "now":
			boot.Now = r.signed()
		case "voters":
			boot.Voters = r.nodes()
		case "learners":
			boot.Learners = r.nodes()
		case "join":
			boot.Join = r.flag()
		case "has_prior_state":
			boot.HasPriorState = r.flag()
		case "seed":
			boot.Seed = r.parseNumber(r.text())
		case "files":
			boot.Files = map[string][]byte{}
			for r.expect('{'); r.hasMore('}'); {
				path := string(r.key())
				boot.Files[path] = r.base64()
			}
		case "options":
			boot.Options = map[string]json.RawMessage{}
			for r.expect('{'); r.hasMore('}'); {
				option := string(r.key())
				boot.Options[option] = bytes.Clone(r.literal())
			}
		default:
			r.setting(key, &boot.Settings)
		}
	}
	return boot
}

func (r *reader) setting(key []byte, settings *Settings) {
	switch string(key) {
	case "tick":
		settings.Tick = time.Duration(r.signed())
	case "election_ticks":
		settings.ElectionTicks = int(r.signed())
	case "heartbeat_ticks":
		settings.HeartbeatTicks = int(r.signed())
	case "pre_vote":
		settings.PreVote = r.flag()
	case "check_quorum":
		settings.CheckQuorum = r.flag()
	case "snapshot_every":
		settings.SnapshotEvery = r.number()
	case "catch_up_entries":
		settings.CatchUpEntries = r.number()
	case "read_mode":
		settings.ReadMode = ReadPath(r.text())
	default:
		r.giveUp()
	}
}

func (r *reader) input() (input inputJSON) {
	for r.expect('{'); r.hasMore('}'); {
		switch string(r.key()) {
		case "timer":
			input.Timer = string(r.text())
		case "message":
			input.Message = r.message()
		case "request":
			input.Request = r.request()
		case "completed":
			input.Completed = r.completion()
		case "link":
			input.Link = r.link()
		default:
			r.giveUp()
		}
	}
	return input
}

func (r *reader) message() *messageJSON {
	message := &messageJSON{}
	for r.expect('{'); r.hasMore('}'); {
		switch string(r.key()) {
		case "from":
			message.From = r.number()
		case "body":
			message.Body = r.base64()
		default:
			r.giveUp()
		}
	}
	return message
}

func (r *reader) request() *Request {
	request := &Request{}
	for r.expect('{'); r.hasMore('}'); {
		switch string(r.key()) {
		case "id":
			request.ID = r.number()
		case "op":
			request.Kind = OpKind(r.text())
		case "key":
			request.Key = bytes.Clone(r.text())
		case "value":
			request.Value = bytes.Clone(r.text())
		case "expect":
			request.Expect = bytes.Clone(r.text())
		case "read":
			request.Read = ReadPath(r.text())
		default:
			r.giveUp()
		}
	}
	return request
}

func (r *reader) completion() *completionJSON {
	completion := &completionJSON{}
	for r.expect('{'); r.hasMore('}'); {
		if string(r.key()) == "token" {
			completion.Token = r.number()
		} else if string(r.literal()) != "null" {
			r.giveUp()
		}
	}
	return completion
}

func (r *reader) link() *linkJSON {
	link := &linkJSON{}
	for r.expect('{'); r.hasMore('}'); {
		switch string(r.key()) {
		case "peer":
			link.Peer = r.number()
		case "up":
			link.Up = r.flag()
		default:
			r.giveUp()
		}
	}
	return link
}

// hasMore reports whether the current object or array has another item, which the caller must then consume.
// It skips the comma before that item, or else the closing bracket.
func (r *reader) hasMore(closing byte) bool {
	if r.hasGivenUp || r.accept(closing) {
		return false
	}
	r.accept(',')
	return true
}

// key returns the next key of an object, and skips the colon after it.
func (r *reader) key() []byte {
	key := r.text()
	r.expect(':')
	return key
}

func (r *reader) nodes() []NodeID {
	nodes := []NodeID{}
	for r.expect('['); r.hasMore(']'); {
		nodes = append(nodes, r.number())
	}
	return nodes
}

func (r *reader) number() uint64 { return r.parseNumber(r.literal()) }

// signed reads a number that is not negative, for a field whose type could be.
func (r *reader) signed() int64 {
	number := r.number()
	r.require(number <= math.MaxInt64)
	return int64(number)
}

func (r *reader) parseNumber(digits []byte) uint64 {
	number, err := strconv.ParseUint(string(digits), 10, 64)
	r.require(err == nil)
	return number
}

func (r *reader) flag() bool {
	word := string(r.literal())
	r.require(word == "true" || word == "false")
	return word == "true"
}

func (r *reader) base64() []byte {
	data, err := base64.StdEncoding.AppendDecode([]byte{}, r.text())
	r.require(err == nil)
	return data
}

// text returns the contents of the next string, which must have no escape sequence.
func (r *reader) text() []byte {
	r.expect('"')
	text, rest, isClosed := bytes.Cut(r.rest, []byte(`"`))
	r.rest = rest
	r.require(isClosed && bytes.IndexByte(text, '\\') < 0)
	return text
}

// literal returns the text of the next value, which must be a natural number, true, false or null.
func (r *reader) literal() []byte {
	end := 0
	for end < len(r.rest) && isAlphanumeric(r.rest[end]) {
		end++
	}
	literal := r.rest[:end]
	r.rest = r.rest[end:]
	r.require(end > 0)
	return literal
}

func isAlphanumeric(c byte) bool { return '0' <= c && c <= '9' || 'a' <= c && c <= 'z' }

// accept consumes the next byte if it is c.
func (r *reader) accept(c byte) bool {
	if len(r.rest) == 0 || r.rest[0] != c {
		return false
	}
	r.rest = r.rest[1:]
	return true
}

func (r *reader) expect(c byte) { r.require(r.accept(c)) }

func (r *reader) require(condition bool) {
	if !condition {
		r.giveUp()
	}
}

func (r *reader) giveUp() { r.hasGivenUp = true }
