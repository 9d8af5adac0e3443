//go:build go1.26

package squall

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"iter"
	"strconv"
)

var errSyntax = errors.New("invalid JSON")

// parseLine decodes one line from Squall.
//
// Nearly every line is a turn with a timer, a message or a completion, and encoding/json needs more time for
// such a line than most libraries need to handle it. These are therefore read directly. Everything else is
// left to encoding/json, as is a line that doesn't have the compact form in which Squall writes.
func parseLine(text []byte) (lineJSON, error) {
	r := &reader{rest: text}
	if line := r.line(); r.err == nil {
		return line, nil
	}

	var line lineJSON
	err := json.Unmarshal(text, &line)
	return line, err
}

// A reader consumes JSON values from the start of a text. After an error, its results are meaningless.
type reader struct {
	rest []byte
	err  error
}

func (r *reader) line() (line lineJSON) {
	for key := range r.object() {
		switch string(key) {
		case "turn":
			line.Turn = r.number()
		case "now":
			line.Now = int64(r.number())
		case "inputs":
			line.Inputs = make([]inputJSON, 0, 1)
			for range r.items('[', ']') {
				line.Inputs = append(line.Inputs, r.input())
			}
		default:
			r.member(key, &line)
		}
	}
	return line
}

func (r *reader) input() (input inputJSON) {
	for key := range r.object() {
		switch string(key) {
		case "timer":
			input.Timer = string(r.text())
		case "message":
			input.Message = r.message()
		case "completed":
			input.Completed = r.completion()
		default:
			r.member(key, &input)
		}
	}
	return input
}

func (r *reader) message() *messageJSON {
	message := &messageJSON{}
	for key := range r.object() {
		switch string(key) {
		case "from":
			message.From = r.number()
		case "body":
			var err error
			message.Body, err = base64.StdEncoding.AppendDecode(nil, r.text())
			r.fail(err)
		default:
			r.member(key, message)
		}
	}
	return message
}

func (r *reader) completion() *completionJSON {
	completion := &completionJSON{}
	for key := range r.object() {
		if string(key) == "token" {
			completion.Token = r.number()
		} else {
			r.member(key, completion)
		}
	}
	return completion
}

// member decodes the next value with encoding/json, into the field of target that key names.
func (r *reader) member(key []byte, target any) {
	value := r.value()
	if string(value) != "null" {
		object := bytes.Join([][]byte{[]byte(`{"`), key, []byte(`":`), value, []byte("}")}, nil)
		r.fail(json.Unmarshal(object, target))
	}
}

// object yields the keys of the next object. The caller must consume each key's value.
func (r *reader) object() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for range r.items('{', '}') {
			key := r.text()
			if !r.expect(':') || !yield(key) {
				return
			}
		}
	}
}

// items yields once for each item of the list between two brackets. The caller must consume the item.
func (r *reader) items(opening, closing byte) func(yield func() bool) {
	return func(yield func() bool) {
		if !r.expect(opening) || r.accept(closing) {
			return
		}
		for r.err == nil && yield() && !r.accept(closing) {
			r.expect(',')
		}
	}
}

func (r *reader) number() uint64 {
	number, err := strconv.ParseUint(string(r.value()), 10, 64)
	r.fail(err)
	return number
}

// text returns the contents of the next string.
func (r *reader) text() []byte {
	value := r.value()
	if len(value) >= 2 && value[0] == '"' && bytes.IndexByte(value, '\\') < 0 {
		return value[1 : len(value)-1]
	}
	var unescaped string
	r.fail(json.Unmarshal(value, &unescaped))
	return []byte(unescaped)
}

// value returns the next value as it is, which ends at the first delimiter outside its strings and brackets.
func (r *reader) value() []byte {
	depth, isInString := 0, false
	for i := 0; i < len(r.rest); i++ {
		switch c := r.rest[i]; {
		case isInString && c == '\\':
			i++
		case c == '"':
			isInString = !isInString
		case isInString:
		case c == '{' || c == '[':
			depth++
		case depth > 0 && (c == '}' || c == ']'):
			depth--
		case depth == 0 && (c == '}' || c == ']' || c == ',' || c == ':'):
			value := r.rest[:i]
			r.rest = r.rest[i:]
			return value
		}
	}
	r.fail(errSyntax)
	return nil
}

// accept consumes the next byte if it is c.
func (r *reader) accept(c byte) bool {
	if len(r.rest) == 0 || r.rest[0] != c {
		return false
	}
	r.rest = r.rest[1:]
	return true
}

func (r *reader) expect(c byte) bool {
	if !r.accept(c) {
		r.fail(errSyntax)
	}
	return r.err == nil
}

// fail records err, unless it is nil or follows an earlier error.
func (r *reader) fail(err error) {
	if r.err == nil {
		r.err = err
	}
}
