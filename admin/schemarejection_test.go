package admin

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/kclient"
	"minikafka/internal/spec/registryspec"
	"minikafka/protocol"
)

// rejectAll is a protocol.FieldChecker with the broker's messages.
type rejectAll struct{ *registryspec.SubjectRule }

func (rejectAll) Accepts(_, _ []byte) bool     { return false }
func (c rejectAll) Explain(_, _ []byte) string { return c.SubjectRule.Explain(nil) }

func TestSchemaRejectionHasOnlyTheFirstReason(t *testing.T) {
	var b protocol.Builder
	b.Reset(protocol.NoProducer())
	b.Append(0, nil, []byte("a"), nil)
	b.Append(0, nil, []byte("b"), nil)
	batch, err := b.AppendTo(nil)
	require.NoError(t, err)
	reject := func(o protocol.ValidateOptions) error {
		o.MaxMessageBytes = int32(len(batch))
		_, err := protocol.Validate(batch, o)
		return explainSchemaRejection(kclient.WithMessage(kerr.InvalidRecord, err.Error()))
	}

	checker := rejectAll{&registryspec.SubjectRule{Topic: "orders"}}
	err = reject(protocol.ValidateOptions{Checkers: protocol.FieldCheckers{Value: checker}})
	require.ErrorIs(t, err, ErrSchemaRequired)
	require.EqualError(t, err, "the value has no schema ID, but confluent.value.schema.validation requires a schema "+
		"of the subject orders-value (INVALID_RECORD)")
	require.NoError(t, reject(protocol.ValidateOptions{Compacted: true}))
}

func TestTopicConfigDefinitionsOfferSchemaValidation(t *testing.T) {
	choices := map[string][]string{}
	for _, d := range TopicConfigDefinitions() {
		choices[d.Name] = d.Choices
	}
	require.Equal(t, []string{"true", "false"}, choices[registryspec.KeyValidationConfig])
	require.Equal(t, []string{"true", "false"}, choices[registryspec.ValueValidationConfig])
}
