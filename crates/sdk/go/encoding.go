//go:build go1.27

package squall

import (
	"bytes"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
)

// wireFormat holds the options for the JSON of the subprocess protocol.
var wireFormat = json.JoinOptions(
	jsonv1.FormatDurationAsNano(true),
	// The protocol's optional numbers and flags are left out if they are zero.
	jsonv1.OmitEmptyWithLegacySemantics(true),
	// The detail of a halt may quote a damaged file.
	jsontext.AllowInvalidUTF8(true),
	// Neither side repeats a name, and the check takes time.
	jsontext.AllowDuplicateNames(true),
)

// A tagged is a variant of one of the protocol's enums, which is encoded as {"name":fields}.
type tagged struct {
	name   string
	fields any
}

// MarshalJSONTo implements [json.MarshalerTo].
func (t tagged) MarshalJSONTo(encoder *jsontext.Encoder) error {
	if err := encoder.WriteToken(jsontext.BeginObject); err != nil {
		return err
	}
	if err := encoder.WriteToken(jsontext.String(t.name)); err != nil {
		return err
	}
	if err := json.MarshalEncode(encoder, t.fields); err != nil {
		return err
	}
	return encoder.WriteToken(jsontext.EndObject)
}

// appendTo writes the variant to a list, followed by a comma.
func (t tagged) appendTo(list *bytes.Buffer) {
	if err := json.MarshalWrite(list, &t, wireFormat); err != nil {
		panic(err)
	}
	list.WriteByte(',')
}
