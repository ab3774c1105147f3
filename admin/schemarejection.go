package admin

import (
	"errors"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/kclient"
	"minikafka/internal/spec/registryspec"
)

// ErrSchemaRequired accompanies the INVALID_RECORD of a topic that validates schema IDs.
var ErrSchemaRequired = errors.New("the topic requires a schema")

// explainSchemaRejection returns an error with the reason for the first rejected record, or nil unless err is the
// result of our schema validation. The response's message lists several records, in Kafka's format.
func explainSchemaRejection(err error) error {
	response, ok := errors.AsType[*kclient.Error](err)
	if !ok || response.Code != kerr.InvalidRecord {
		return nil
	}
	_, reason, _ := strings.Cut(response.Message, "message='The ")
	reason, _, _ = strings.Cut(reason, "')")
	if !strings.Contains(reason, registryspec.KeyValidationConfig) &&
		!strings.Contains(reason, registryspec.ValueValidationConfig) {
		return nil
	}
	return Errorf(errors.Join(err, ErrSchemaRequired), "the %s (INVALID_RECORD)", reason)
}
