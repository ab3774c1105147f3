package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
)

// Error categories, for use with errors.Is. Operations can also return a *kerr.Error, a network
// error or a context error.
var (
	ErrInvalidArgument = errors.New("invalid argument")
	ErrNotFound        = errors.New("resource not found")
	ErrRejected        = errors.New("change rejected")
	ErrUnavailable     = errors.New("partition leader unavailable")
)

// categorizedError is a user-facing message that unwraps to one of the error categories.
type categorizedError struct {
	category error
	message  string
}

func (e *categorizedError) Error() string { return e.message }
func (e *categorizedError) Unwrap() error { return e.category }

// Errorf returns an error with the formatted message that unwraps to category, which is one of the
// error categories or a Kafka error. The message does not include that of category.
func Errorf(category error, format string, args ...any) error {
	return &categorizedError{category, fmt.Sprintf(format, args...)}
}

// IsNotFound reports whether err is ErrNotFound or Kafka's error for an unknown topic or group.
func IsNotFound(err error) bool {
	return errors.Is(err, ErrNotFound) || hasErrorCode(err, kerr.UnknownTopicOrPartition, kerr.GroupIDNotFound)
}

// IsAuthorizationError reports whether the broker denied access to a topic, a group, a
// transactional ID or the cluster.
func IsAuthorizationError(err error) bool {
	return hasErrorCode(err, kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed,
		kerr.ClusterAuthorizationFailed,
		kerr.TransactionalIDAuthorizationFailed)
}

// hasErrorCode reports whether the first Kafka error in err's chain has one of the given codes.
func hasErrorCode(err error, codes ...*kerr.Error) bool {
	kafkaErr := new(kerr.Error)
	return errors.As(err, &kafkaErr) &&
		slices.ContainsFunc(codes, func(c *kerr.Error) bool { return c.Code == kafkaErr.Code })
}

// MutationError converts the Kafka error of a mutating request to ErrRejected, using brokerMessage
// as the description if it is not empty. It returns nil, retriable errors, authorization errors and
// non-Kafka errors unchanged.
func MutationError(err error, brokerMessage string) error {
	kafkaErr := new(kerr.Error)
	if !errors.As(err, &kafkaErr) || IsAuthorizationError(err) || kclient.IsRetriable(err) ||
		errors.As(err, new(*kclient.UnsupportedError)) {
		return err
	}
	if explained := new(categorizedError); errors.As(err, &explained) {
		brokerMessage = cmp.Or(brokerMessage, explained.message)
	} else if response := new(kclient.Error); errors.As(err, &response) {
		brokerMessage = cmp.Or(brokerMessage, response.Message)
	}
	return Errorf(ErrRejected, "%s: %s", kafkaErr.Message, humanize.Line(cmp.Or(brokerMessage, kafkaErr.Description)))
}

// ErrorMessage returns a user-facing description of err, or "" if err is nil.
func ErrorMessage(err error) string {
	kafkaErr := new(kerr.Error)
	switch isKafkaErr := errors.As(err, &kafkaErr); {
	case err == nil:
		return ""
	case IsAuthorizationError(err):
		return kafkaErr.Message + ": the principal is not authorized by any ACL"
	case kclient.IsUnsupported(err) && !errors.As(err, new(*categorizedError)):
		return DeclineReason(err)
	case errors.As(err, new(*kclient.UnsupportedError)):
		return err.Error()
	case isKafkaErr && errors.As(err, new(*categorizedError)):
		return kafkaErr.Message + ": " + WithoutShardDetails(err).Error()
	case errors.As(err, new(*kclient.Error)):
		return WithoutShardDetails(err).Error()
	case isKafkaErr:
		return kafkaErr.Message + ": " + kafkaErr.Description
	case errors.Is(err, context.DeadlineExceeded):
		return "request timed out: a broker may be starting or unreachable"
	}
	return WithoutShardDetails(err).Error()
}

// WithoutShardDetails returns an error that wraps err and describes a request to several brokers by
// its first failure, instead of in the Kafka client's terms. It returns other errors unchanged.
func WithoutShardDetails(err error) error {
	shards := new(kadm.ShardErrors)
	if !errors.As(err, &shards) || len(shards.Errs) == 0 {
		return err
	}
	first := shards.Errs[0]
	message := fmt.Sprintf("%s request failed: %v", shards.Name, first.Err)
	if missing := kclient.NameMissingAPI(first.Err, shards.Name); errors.As(missing, new(*kclient.UnsupportedError)) {
		return &categorizedError{missing, strings.Replace(err.Error(), shards.Error(), missing.Error(), 1)}
	}
	if first.Broker.NodeID >= 0 && first.Broker.Host != "" {
		message = fmt.Sprintf("%s request to broker %d failed: %v", shards.Name, first.Broker.NodeID, first.Err)
	}
	return &categorizedError{err, strings.Replace(err.Error(), shards.Error(), message, 1)}
}

// WithoutErrorCode returns an error that wraps err and has only the broker's message, if err has a
// *kclient.Error. It is for rejected user input, which the message explains better than the code.
func WithoutErrorCode(err error) error {
	if response, ok := errors.AsType[*kclient.Error](err); ok {
		return Errorf(err, "%s", response.Message)
	}
	return err
}

// ProduceError adds the cause and the fix to the POLICY_VIOLATION of a read-only topic, the INVALID_RECORD of a
// compacted or validated one, and INVALID_TIMESTAMP. It returns other errors unchanged.
func (c *Cluster) ProduceError(ctx context.Context, topic string, err error) error {
	if explained := explainSchemaRejection(err); explained != nil {
		return explained
	}
	if errors.Is(err, kerr.InvalidRecord) {
		configs, _ := c.topicConfigs(ctx, topic) // On error, the cause stays unknown.
		if strings.Contains(configValue(configs, "cleanup.policy"), "compact") {
			return Errorf(err, "the topic is compacted, so every record needs a key (INVALID_RECORD)")
		}
	}
	if errors.Is(err, kerr.InvalidTimestamp) {
		return Errorf(err, "its timestamp is further from the broker's clock than the topic's "+
			"message.timestamp.after.max.ms or message.timestamp.before.max.ms allows")
	}
	if !errors.Is(err, kerr.PolicyViolation) {
		return err
	}
	fallback := Errorf(err, "the topic is read-only; minikafka topic show, with DescribeConfigs on it, shows why")
	if topic == topics.Schemas {
		fallback = Errorf(err, "the topic belongs to the built-in schema registry; "+
			"change schemas with minikafka schema, or add saved records with minikafka schema import --recover-ids")
	}
	return cmp.Or(c.CheckWritable(ctx, topic), fallback)
}

// CheckWritable returns POLICY_VIOLATION with its cause if a mirror or a restore makes a topic read-only.
func (c *Cluster) CheckWritable(ctx context.Context, topic string) error {
	t, _ := c.FindTopic(ctx, topic) // On error, there is no finding.
	if findings := c.diagnoseReadOnly(ctx, t); len(findings) > 0 {
		return Errorf(kerr.PolicyViolation, "the topic is read-only. %s %s", findings[0].Cause, findings[0].Remedy)
	}
	return nil
}
