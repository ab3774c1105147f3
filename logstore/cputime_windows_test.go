package logstore

import (
	"testing"
	"time"
)

// cpuTime is not implemented on Windows and returns 0.
func cpuTime(*testing.B) time.Duration { return 0 }
