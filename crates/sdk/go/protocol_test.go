//go:build go1.27

package squall

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestEventsMatchTheSchema(t *testing.T) {
	text, err := os.ReadFile("../../hosts/subprocess/protocol.schema.json")
	if err != nil {
		t.Skip("the schema is only available in Squall's repository")
	}
	type object struct {
		Properties map[string]json.RawMessage
	}
	var schema struct {
		Defs struct{ RaftEvent struct{ OneOf []object } } `json:"$defs"`
	}
	if err := json.Unmarshal(text, &schema); err != nil {
		t.Fatal(err)
	}
	want, got := map[string][]string{}, map[string][]string{}
	for _, variant := range schema.Defs.RaftEvent.OneOf {
		for kind, text := range variant.Properties {
			var event object
			if err := json.Unmarshal(text, &event); err != nil {
				t.Fatal(err)
			}
			want[kind] = slices.Sorted(maps.Keys(event.Properties))
		}
	}
	for _, event := range AllEvents() {
		for field := range reflect.TypeOf(event).Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			got[event.kind()] = append(got[event.kind()], name)
		}
		slices.Sort(got[event.kind()])
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
}

func TestOpSurvivesJSON(t *testing.T) {
	for _, value := range []Bytes{nil, {}, Bytes("text"), {0xff, 0}} {
		op := Op{Kind: CAS, Key: Bytes("k"), Value: Bytes("v"), Expect: value}
		text, _ := json.Marshal(op)
		var decoded Op
		if err := json.Unmarshal(text, &decoded); err != nil || !reflect.DeepEqual(decoded, op) {
			t.Errorf("%s decodes to %#v, %v", text, decoded, err)
		}
	}
}

func TestEffectsOfATurnAreEncodedWhenTheyAreQueued(t *testing.T) {
	s := &server{runtime: idleRuntime{}, node: &Node{}}
	body := []byte("hi")
	s.node.Send(Message{To: 2, Body: body, Term: new(uint64(0))})
	body[0] = 'X'
	s.node.Emit(Applied{Index: 7})
	s.node.Write(AppendFile("log", nil))
	(&Request{ID: 3, node: s.node}).Reply(Value(nil), 0)
	s.node.Halt(Corrupt, "\xff")

	want := `{"turn":1,"effects":[{"send":{"to":2,"body":"aGk=","term":0,"bytes":2}},{"raft":{"apply":{"index":7}}},` +
		`{"append":{"path":"log","data":""}},{"reply":{"id":3,"value":null}},` +
		`{"halt":{"reason":"corrupt","detail":"` + "\ufffd" + `"}}]}`
	if got := string(s.finishTurn(1, nil)); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if got := string(s.finishTurn(2, nil)); got != `{"turn":2,"effects":[]}` {
		t.Errorf("the next turn has %s", got)
	}
}

func TestCASDistinguishesAbsentFromEmpty(t *testing.T) {
	op := Op{Kind: CAS, Value: Bytes("new")}
	if value, _ := op.Apply(nil); string(value) != "new" {
		t.Error("an absent key doesn't match")
	}
	if value, _ := op.Apply(Bytes{}); len(value) != 0 {
		t.Error("an empty value matches")
	}
}

// An idleRuntime is a scheduler that does nothing.
type idleRuntime struct{}

func (idleRuntime) begin(_, _ int64, _, _ uint64) {}
func (idleRuntime) onEscape(func(string))         {}
func (idleRuntime) settle() time.Duration         { return 0 }

func TestDeliveryReportFromBeforeRestartIsIgnored(t *testing.T) {
	var token uint64
	for incarnation := range uint64(2) {
		s := &server{runtime: idleRuntime{}, system: System{Start: func(*Node) (Handler, error) { select {} }}}
		s.boot(&bootJSON{Node: Node{Incarnation: incarnation}})
		s.node.Send(Message{OnDelivery: func(bool) { t.Error("the report went to another message's callback") }})
		if incarnation == 0 {
			token = s.node.lastToken
		} else if _, err := s.respond(fmt.Appendf(nil, `{"inputs":[{"delivery":{"token":%d}}]}`, token), nil); err != nil {
			t.Fatal(err)
		}
	}
}

func TestOrdinaryBuildExplainsHowToBuild(t *testing.T) {
	err := (&server{runtime: newRuntime()}).serve(strings.NewReader("{\"describe\":{}}\n"), os.Stdout)
	if err == nil || !strings.Contains(err.Error(), "squall-go build") {
		t.Errorf("got %v", err)
	}
}
