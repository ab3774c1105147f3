package stage07

import (
	"testing"

	"minikafka/course/checks/check"
)

func TestMain(m *testing.M) { check.Main(m) }
