//go:build go1.27

package squall

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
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

func TestLinesAreReadAsByEncodingJSON(t *testing.T) {
	const settings = `"tick":10,"election_ticks":9,"heartbeat_ticks":3,"pre_vote":true,"check_quorum":false,` +
		`"snapshot_every":8,"catch_up_entries":7,"read_mode":"lease"`
	for _, line := range []struct {
		isCommon bool
		text     string
	}{
		{true, `{"turn":7,"now":12,"inputs":[]}`},
		{true, `{"inputs":[{"timer":"runtime"},{"message":{"from":4,"body":"aGk="}},{"link":{"peer":2,"up":true}}]}`},
		{true, `{"inputs":[{"completed":{"token":9,"failure":null}},{"message":{"from":4,"body":""}}]}`},
		{true, `{"inputs":[{"request":{"id":3,"op":"put","key":"k:{é","value":""}},{"request":{"op":"get","read":"log"}}]}`},
		{true, `{"inputs":[{"request":{"id":3,"op":"cas","value":"new","expect":"old"}}]}`},
		{true, `{"boot":{"id":2,"incarnation":3,"now":4,"seed":"5","voters":[1,2],"learners":[],"join":true,` + settings + `}}`},
		{true, `{"boot":{"has_prior_state":true,"files":{"wal":"aGk=","empty":""},"options":{"a":true,"b":12}}}`},
		{false, `{"turn":7,"now":12,"clock_jump":-5,"inputs":[{"stop":{}}]}`},
		{false, `{"inputs":[{"timer":"a\"]}\u00e9"}]}`},
		{false, `{"inputs":[{"completed":{"token":8,"failure":{"path":"a,b"}}}]}`},
		{false, `{"inputs":[{"request":{"id":3,"op":"put","value":{"base64":"/w=="}}}]}`},
		{false, `{"inputs":[{"request":{"id":3,"op":"cas","expect":null}}]}`},
		{false, `{"boot":{"id":2,"bug":"forget-vote"}}`},
		{false, `{ "turn": 7 }`},
	} {
		var want lineJSON
		if err := json.Unmarshal([]byte(line.text), &want); err != nil {
			t.Fatal(err)
		}
		if got, err := parseLine([]byte(line.text)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v", line.text, got, err)
		}

		r := reader{rest: []byte(line.text)}
		if r.line(); r.hasGivenUp == line.isCommon {
			t.Errorf("%s: hasGivenUp is %v", line.text, r.hasGivenUp)
		}

		for end := range len(line.text) {
			if _, err := parseLine([]byte(line.text[:end])); err == nil {
				t.Errorf("%s was accepted", line.text[:end])
			}
		}
	}
}

func TestEffectsAreWrittenAsByEncodingJSON(t *testing.T) {
	effects := []any{&sendJSON{}, fileJSON{}, storageCallJSON{}, Halt{}}
	for _, event := range AllEvents() {
		effects = append(effects, event)
	}

	// Random values set every field, so that this fails if the writer doesn't know a new one.
	random := rand.New(rand.NewPCG(1, 2))
	for _, effect := range effects {
		for range 20 {
			value := reflect.New(reflect.TypeOf(effect)).Elem()
			fill(value, random)

			var w writer
			w.tagged("name", value.Interface())
			want, _ := json.Marshal(map[string]any{"name": value.Interface()})
			if !reflect.DeepEqual(decodeAny(t, w.text), decodeAny(t, want)) {
				t.Fatalf("got  %s\nwant %s", w.text, want)
			}
		}
	}
}

// fill gives a value random contents. Pointers within a struct may stay nil.
func fill(value reflect.Value, random *rand.Rand) {
	switch value.Kind() {
	case reflect.Bool:
		value.SetBool(random.IntN(2) == 0)
	case reflect.Int:
		value.SetInt(random.Int64N(5))
	case reflect.Uint8, reflect.Uint64:
		value.SetUint(random.Uint64N(5))
	case reflect.String:
		texts := []string{"", "plain", "a\"b", "a\\", "\n", "\xff"}
		value.SetString(texts[random.IntN(len(texts))])
	case reflect.Slice:
		value.Set(reflect.MakeSlice(value.Type(), random.IntN(3), 3))
		for i := range value.Len() {
			fill(value.Index(i), random)
		}
	case reflect.Pointer:
		value.Set(reflect.New(value.Type().Elem()))
		fill(value.Elem(), random)
	case reflect.Struct:
		for i := range value.NumField() {
			if field := value.Field(i); field.Kind() != reflect.Pointer || random.IntN(2) == 0 {
				fill(field, random)
			}
		}
	}
}

func decodeAny(t *testing.T, text []byte) (value any) {
	if err := json.Unmarshal(text, &value); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return value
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
