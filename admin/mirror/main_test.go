package mirror_test

import (
	"testing"

	"minikafka/admin/mirror"
	"minikafka/brokertasks"
)

func TestMain(m *testing.M) {
	mirror.WithTasks.NewTasks = brokertasks.New
	m.Run()
}
