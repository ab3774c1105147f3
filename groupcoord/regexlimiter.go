package groupcoord

import (
	"time"

	"minikafka/internal/lib/limit"
)

const (
	// expensiveRegexInstructions is the compiled program size from which regexes are matched one at
	// a time. The largest regexes take 10 MB and one second to match.
	expensiveRegexInstructions = 500
	// RegexPermitTimeout limits how long a request waits for other expensive regexes to finish
	// before it fails with a retriable error. It slightly exceeds the maximum time that one regex
	// can take.
	RegexPermitTimeout = 1500 * time.Millisecond
)

// regexLimiter allows one expensive regex to be matched at a time. It is keyed by client host, so a
// host that sends many regexes delays other hosts by only one match.
var regexLimiter = limit.NewKeyed(1, 1) //nolint:gochecknoglobals // memory and CPU are shared by the whole process
