package stage10

import (
	"testing"

	"minikafka/course/checks/check"
)

func TestMain(m *testing.M) { check.Main(m) }
