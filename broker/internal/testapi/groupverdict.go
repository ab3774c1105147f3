package testapi

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"minikafka/internal/lib/humanize"
)

// Step is the result of one step of a group test.
type Step struct {
	Failure string `json:"failure"`
	// Result is "ok", "note", "problem" or "cannot tell". It is empty if an undisturbed step has succeeded.
	Result      string   `json:"result"`
	Observation []string `json:"observation"` // Sentences.

	isLast bool // The application cannot take another step.
}

const (
	resultOK      = "ok"
	resultNote    = "note"
	resultProblem = "problem"
	resultUnknown = "cannot tell"
)

func (s *Step) addf(format string, args ...any) {
	s.Observation = append(s.Observation, fmt.Sprintf(format, args...))
}

func (t *groupTest) describeUsualOutput(tr *trial) (step Step) {
	step.addf("Each copy led to a commit, and to %s.", t.selectOutputs(t.usual))
	if len(t.background) > 0 {
		step.addf("Topics that grow without input are ignored: %s.",
			strings.Join(slices.Sorted(maps.Keys(t.background)), ", "))
	}
	if len(t.outputs) == 0 {
		step.Result = resultUnknown
		step.addf("There is no write to refuse. If %s skips a record that it has seen, pass --value with {n}.", t.name)
	} else if tr.lacksIdempotence && len(t.req.OutputTopics) == 0 {
		step.addf("Its producer is not idempotent, so a retry after a lost response writes a duplicate.")
	}
	return step
}

// unusualOutput returns the records in the topics that the inputs do not reach without a fault.
func (t *groupTest) unusualOutput(tr *trial) counts {
	unusual := maps.Clone(tr.written)
	maps.DeleteFunc(unusual, func(topic string, _ int) bool {
		return t.usual[topic] > 0 || tr.inputs[0].output[topic] > 0 || isStreamsTopic(t.group, topic)
	})
	return unusual
}

// compareOutput returns the records that the evaluated topics lack, and those that they have in excess.
func (t *groupTest) compareOutput(tr *trial) (missing, excess counts) {
	missing, excess = counts{}, counts{}
	for topic, expected := range tr.expected() {
		isIgnored := t.usual[topic] > 0 && t.selectOutputs(t.usual)[topic] == 0
		switch written := tr.written[topic]; {
		case isIgnored:
		case written < expected && !isStreamsTopic(t.group, topic): // A cache can merge the updates of a store.
			missing[topic] = expected - written
		case written > expected:
			excess[topic] = written - expected
		}
	}
	return missing, excess
}

// isOutputMissing reports whether a committed input has neither its usual output nor one in another topic.
func (t *groupTest) isOutputMissing(tr *trial) bool {
	missing, _ := t.compareOutput(tr)
	return len(missing) > 0 && len(t.unusualOutput(tr)) == 0
}

// evaluate returns the result of a step with a fault. event describes the fault, and remedy prevents a loss. The
// first case that applies decides:
//   - An input is committed without its output: it is lost, unless another output may stand for it, or a cache of
//     Kafka Streams may have merged it with that of the next input.
//   - An input is not committed: the application has stopped, or hangs.
//   - A changelog has more records than usual: Kafka Streams has updated its state twice.
//   - Output is missing, but another topic has a record: the input was moved there, if that record shows it.
//   - There is more output than usual, or exactly as much.
func (t *groupTest) evaluate(tr *trial, event, remedy string) Step {
	step := Step{Result: resultOK, Observation: []string{event}, isLast: !tr.isCommitted()}
	missing, excess := t.compareOutput(tr)
	changelogs := maps.Clone(excess)
	maps.DeleteFunc(changelogs, func(topic string, _ int) bool { return !isStreamsTopic(t.group, topic) })
	if tr.hasStopped && !tr.isStopped {
		step.Result = resultNote
		step.addf("An instance of %s stopped, and the group continued later.", t.name)
	}

	isMissing := t.isOutputMissing(tr)
	switch {
	case isMissing && len(excess) > len(changelogs):
		step.Result = resultUnknown
		step.addf("The output lacks %s, but has %s more than usual.", missing, excess)
		step.addf("Unless that stands for the input, the record is lost.")
	case isMissing && tr.mayShareCommit && t.group.IsStreams():
		step.Result = resultUnknown
		step.addf("The output lacks %s, but the next copy was sent before %s committed this one.", missing, t.name)
		step.addf("A cache may have merged their output. Set statestore.cache.max.bytes=0, and test again.")
	case isMissing:
		step.Result = resultProblem
		step.addf("%s committed past offset %d, but %v later its output still lacked %s.",
			t.name, tr.inputs[0].offset, missingOutputTime, missing)
		if t.hasLostFollowUp(tr, missing) {
			step.addf("That includes the output for the next record, which met no fault.")
		}
		step.addf("The record is lost, unless the application has stored it elsewhere or retries later.")
		step.addf("%s", remedy)
	case tr.isStopped:
		step.Result = resultNote
		step.addf("%s stopped, and was not restarted. A loss can still appear after its restart.", t.name)
	case !tr.isCommitted():
		step.Result = resultProblem
		step.addf("%s has a member, but committed neither offset %d nor the next record within %v.",
			t.name, tr.inputs[tr.committed].offset, max(t.timeout, t.commitTimeout))
		step.addf("It hangs, unless it retries later. Look for a loop or a thread that the error has ended.")
		step.addf("Some producers, such as kafka-python's, must be recreated after such an error.")
	case len(changelogs) > 0:
		step.Result = resultProblem
		step.addf("It updated its state twice: %s more than usual.", changelogs)
		step.addf("Set processing.guarantee=exactly_once_v2, unless the update is idempotent.")
	case len(missing) > 0 && !tr.hasMovedInput:
		step.Result = resultUnknown
		step.addf("The output lacks %s. The broker also saw %s, but with neither the input's key nor its value.",
			missing, t.unusualOutput(tr))
		step.addf("Unless that stands for the input, the record is lost.")
	case len(missing) > 0:
		step.addf("%s wrote %s instead.", t.name, t.unusualOutput(tr))
	case len(excess) > 0:
		step.Result = resultNote
		step.addf("It wrote a duplicate: %s more than usual.", excess)
		step.addf("That is at-least-once delivery. Readers must tolerate duplicates.")
	default:
		step.addf("The usual output was written once.")
	}
	return step
}

// hasLostFollowUp reports whether more is missing than the output of the first input. With acks=0, a refused write
// closes the connection, and kafka-go then loses the next record too; the reported count would look wrong.
func (t *groupTest) hasLostFollowUp(tr *trial, missing counts) bool {
	for topic, n := range missing {
		if n > tr.inputs[0].output[topic] {
			return true
		}
	}
	return false
}

// evaluateMalformed returns the result of a malformed record. It is resultOK only if another topic has a record.
func (t *groupTest) evaluateMalformed(tr *trial) Step {
	step := Step{Result: resultNote}
	offset := tr.inputs[0].offset
	hasOutput := slices.ContainsFunc(t.outputs, func(topic string) bool {
		return tr.written[topic] > tr.expected()[topic]
	})
	switch unusual := t.unusualOutput(tr); {
	case tr.committed == 0:
		step.Result = resultProblem
		step.addf("%s did not commit the malformed record at offset %d, so %s-%d is blocked.",
			t.name, offset, t.original.Topic, t.original.Partition)
		step.addf("Catch the error, and move such a record to another topic. To skip this one, stop the application:")
		step.addf("minikafka group reset %s --topic %s --partition %d --to %d", groupArg(t.req.Group),
			humanize.Arg(t.original.Topic, "TOPIC"), t.original.Partition, offset+1)
	case len(unusual) > 0:
		step.Result = resultOK
		step.addf("%s wrote %s, and committed the malformed record.", t.name, unusual)
	case hasOutput:
		step.addf("%s wrote output for the malformed record, as for any other.", t.name)
	default:
		step.addf("%s skipped the malformed record at offset %d: it committed it without output.", t.name, offset)
	}
	return step
}
