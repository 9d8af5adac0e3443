//go:build go1.27

package squall

import (
	"encoding/base64"
	"encoding/json"
	"strconv"
	"strings"
)

// A writer collects the JSON of a turn's effects, separated by commas. Like the [reader], it handles the
// common types directly, because encoding/json is slow, and leaves the others to that package.
type writer struct {
	text []byte
}

// tagged writes {"name":fields}.
func (w *writer) tagged(name string, fields any) {
	w.open(name)
	w.raw("{")
	switch fields := fields.(type) {
	case *sendJSON:
		w.send(fields)
	case fileJSON:
		w.string("path", fields.Path)
		w.optional("offset", fields.Offset)
		w.optional("len", fields.Len)
		if fields.Data != nil {
			w.base64("data", fields.Data)
		}
	case storageCallJSON:
		w.string("method", fields.Method)
		w.string("stage", fields.Stage)
	case Event:
		w.event(fields)
	default:
		w.members(fields)
	}
	w.raw("}}")
}

func (w *writer) send(send *sendJSON) {
	w.number("to", send.To)
	w.base64("body", send.Body)
	w.number("bytes", uint64(send.Bytes))
	if send.Token != 0 {
		w.number("token", send.Token)
	}

	// The rest is the optional summary.
	if send.Kind != "" {
		w.string("kind", string(send.Kind))
	}
	if send.Name != "" {
		w.string("name", send.Name)
	}
	w.optional("term", send.Term)
	w.optional("index", send.Index)
	w.optional("log_term", send.LogTerm)
	w.optional("commit", send.Commit)
	if send.Entries != nil {
		w.number("entries", uint64(*send.Entries))
	}
	if send.Reject != nil {
		w.key("reject")
		w.text = strconv.AppendBool(w.text, *send.Reject)
	}
}

func (w *writer) event(event Event) {
	switch event := event.(type) {
	case RoleChanged:
		w.string("role", string(event.Role))
		w.number("term", event.Term)
		w.number("leader", event.Leader)
	case Appended:
		w.number("index", event.Index)
		w.number("term", event.Term)
		w.string("kind", string(event.Kind))
		w.number("digest", event.Digest)
	case Persisted:
		w.number("term", event.Term)
		w.number("vote", event.Vote)
		w.number("commit", event.Commit)
		w.number("last_index", event.LastIndex)
	case Committed:
		w.number("index", event.Index)
	default:
		w.members(event)
	}
}

// members writes the members of any object with encoding/json.
func (w *writer) members(object any) {
	text, err := json.Marshal(object)
	if err != nil {
		panic(err)
	}
	w.text = append(w.text, text[1:len(text)-1]...)
}

// open begins an object and its first key. The caller writes the value and the closing brace.
func (w *writer) open(key string) {
	w.separate()
	w.raw("{")
	w.key(key)
}

// key writes a key, which must need no escape sequence.
func (w *writer) key(key string) {
	w.separate()
	w.raw(`"`)
	w.raw(key)
	w.raw(`":`)
}

func (w *writer) raw(text string) { w.text = append(w.text, text...) }

// separate writes a comma if the text ends with a complete value.
func (w *writer) separate() {
	if len(w.text) > 0 && strings.IndexByte("{[:", w.text[len(w.text)-1]) < 0 {
		w.raw(",")
	}
}

func (w *writer) number(key string, value uint64) {
	w.key(key)
	w.text = strconv.AppendUint(w.text, value, 10)
}

func (w *writer) optional(key string, value *uint64) {
	if value != nil {
		w.number(key, *value)
	}
}

func (w *writer) base64(key string, data []byte) {
	w.key(key)
	w.raw(`"`)
	w.text = base64.StdEncoding.AppendEncode(w.text, data)
	w.raw(`"`)
}

func (w *writer) string(key, value string) {
	w.key(key)
	for _, c := range []byte(value) {
		if c < ' ' || c > '~' || c == '"' || c == '\\' {
			escaped, _ := json.Marshal(value)
			w.text = append(w.text, escaped...)
			return
		}
	}
	w.raw(`"`)
	w.raw(value)
	w.raw(`"`)
}
