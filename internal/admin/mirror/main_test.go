package mirror_test

import (
	"testing"

	"minikafka/broker/brokertasks"
	"minikafka/internal/admin/mirror"
)

func TestMain(m *testing.M) {
	mirror.WithTasks.NewTasks = brokertasks.New
	m.Run()
}
