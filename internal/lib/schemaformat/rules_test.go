package schemaformat

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSchemaEncodesOnlyIfSerializerMaySkipItsRules(t *testing.T) {
	t.Parallel()
	domain := func(members string) string { return `{"domainRules":[{"name":"r",` + members + `}]}` }
	isRefused := map[string]bool{
		domain(`"kind":"TRANSFORM","type":"ENCRYPT","mode":"WRITEREAD"`):                  true,
		domain(`"type":"ENCRYPT","mode":"WRITEREAD","onFailure":"ERROR,NONE"`):            true,
		domain(`"kind":"CONDITION","type":"CEL","mode":"WRITE","onFailure":"DLQ"`):        true,
		domain(`"kind":"TRANSFORM","type":"CEL_FIELD","mode":"WRITE","onSuccess":"NONE"`): true,
		domain(`"type":"ENCRYPT"`): true,
		`{"encodingRules":[{"type":"ENCRYPT_PAYLOAD","mode":"WRITEREAD"}]}`:      true,
		`{"domainRules":[{"mode":"READ"},{"mode":"WRITE"}],"enableAt":"CLIENT"}`: true,
		`{"domainRules":"ENCRYPT"}`:                                                    true,
		domain(`"type":"ENCRYPT","mode":"WRITEREAD","disabled":true`):                  false,
		domain(`"type":"CEL","mode":"READ"`):                                           false,
		domain(`"type":"CEL","mode":"WRITE","onFailure":"NONE"`):                       false,
		domain(`"type":"CEL","mode":"WRITEREAD","onFailure":"NONE,ERROR"`):             false,
		`{"migrationRules":[{"type":"JSONATA","mode":"UPGRADE"}]}`:                     false,
		`{"domainRules":[{"type":"ENCRYPT","mode":"WRITEREAD"}],"enableAt":"GATEWAY"}`: false,
		`{"domainRules":null,"encodingRules":[]}`:                                      false,
		`null`: false,
		``:     false,
	}
	for typ, text := range map[Type]string{
		Avro:     `{"type":"record","name":"M","fields":[{"name":"card","type":"string"}]}`,
		Protobuf: `syntax = "proto3"; message M { string card = 1; }`,
		JSON:     `{"type":"object"}`,
	} {
		plain, err := Parse(&Source{Type: typ, Text: text})
		require.NoError(t, err)
		record := []byte(`{"card":"4111"}`)
		for rules, wantsError := range isRefused {
			var want error
			if wantsError {
				want = ErrWriteRule
			}
			s := plain.WithRules([]byte(rules))
			payload, err := plain.Encode(record, "")
			require.NoError(t, err, "the original has no rules")
			_, err = s.Encode(record, "")
			require.ErrorIs(t, err, want, "%s %s", typ, rules)
			_, err = s.Reencode(record, payload)
			require.ErrorIs(t, err, want, "%s %s", typ, rules)
			if message, err := s.Message(""); err == nil {
				_, err = message.Encode(record)
				require.ErrorIs(t, err, want, rules)
			}

			decoded, err := s.Decode(payload, 100)
			require.NoError(t, err)
			require.Equal(t, record, decoded)
		}
	}
}
