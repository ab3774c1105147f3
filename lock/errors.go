package lock

import (
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

var (
	errTopicDeleted = errors.New("topic " + Topic + " was deleted")
	errInvalidTopic = errors.New("invalid topic " + Topic)
)

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// isRemoved reports whether err shows that the member is no longer in the group.
func isRemoved(err error) bool { return isAny(err, kerr.UnknownMemberID, kerr.GroupIDNotFound) }

// needsRejoin reports whether err shows that the member must join the next generation.
func needsRejoin(err error) bool {
	return isAny(err, kerr.RebalanceInProgress, kerr.IllegalGeneration)
}

// isPermanent reports whether a retry cannot succeed without a change of options, ACLs or configs.
func isPermanent(err error) bool {
	if isAny(err, ErrInvalidOptions, errInvalidTopic) {
		return true
	}
	kafkaErr := new(kerr.Error)
	return errors.As(err, &kafkaErr) && !kafkaErr.Retriable && !isRemoved(err) && !needsRejoin(err) &&
		!isAny(err, kerr.UnknownServerError, kerr.ConcurrentTransactions, kerr.BrokerNotAvailable)
}

// explainDenial names the missing ACL if err is an authorization error. operation is the operation
// that the request needs on the group or on Topic.
func explainDenial(err error, group, operation string) error {
	switch {
	case errors.Is(err, kerr.GroupAuthorizationFailed):
		return fmt.Errorf("the principal needs the %s ACL on group %s: %w", operation, group, err)
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return fmt.Errorf("the principal needs the %s ACL on topic %s: %w", operation, Topic, err)
	case errors.Is(err, kerr.TransactionalIDAuthorizationFailed):
		return fmt.Errorf("the principal needs the Write ACL on transactional ID %s: %w", group, err)
	}
	return err
}
