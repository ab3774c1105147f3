package lock

import (
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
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

// retryPolicy classifies the errors of a member's requests.
func retryPolicy() kclient.Policy {
	return kclient.Policy{
		Retriable: []error{
			kerr.UnknownMemberID, kerr.GroupIDNotFound, // See isRemoved.
			kerr.RebalanceInProgress, kerr.IllegalGeneration, // See needsRejoin.
			kerr.UnknownServerError, kerr.ConcurrentTransactions,
		},
		Permanent:  []error{ErrInvalidOptions, errInvalidTopic},
		MinBackoff: retryBackoff,
		MaxBackoff: retryBackoff,
	}
}

// isPermanent reports whether a retry cannot succeed without a change of options, ACLs or configs.
func isPermanent(err error) bool { return retryPolicy().IsPermanent(err) }

// explainDenial names the missing ACL if err is an authorization error. operation is the operation
// that the request needs on the group or on Topic.
func explainDenial(err error, group, operation string) error {
	const byName = "(a wildcard ACL suffices only for cluster administrators)"
	switch isChange := operation != "Describe"; {
	case errors.Is(err, kerr.GroupAuthorizationFailed) && isChange && topics.IsTaskLockGroup(group):
		return fmt.Errorf("the principal needs the %s ACL on group %s %s: %w",
			operation, humanize.Name(group), byName, err)
	case errors.Is(err, kerr.TopicAuthorizationFailed) && isChange:
		return fmt.Errorf("the principal needs the %s ACL on topic %s %s: %w", operation, Topic, byName, err)
	case errors.Is(err, kerr.GroupAuthorizationFailed):
		return fmt.Errorf("the principal needs the %s ACL on group %s: %w", operation, humanize.Name(group), err)
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return fmt.Errorf("the principal needs the %s ACL on topic %s: %w", operation, Topic, err)
	case errors.Is(err, kerr.TransactionalIDAuthorizationFailed):
		return fmt.Errorf("the principal needs the Write ACL on transactional ID %s: %w", humanize.Name(group), err)
	}
	return err
}
