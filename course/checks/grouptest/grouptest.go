// Package grouptest starts your broker with a group coordinator for a test.
//
// 在测试中启动带协调器的 Broker。
package grouptest

import (
	"path/filepath"
	"testing"

	"minikafka/course/checks/check"
	"minikafka/course/checks/nettest"
	"minikafka/course/group"
	"minikafka/course/queue"
)

// Start serves broker and a coordinator that stores its offsets in the file at path.
//
// Start 启动 broker 和协调器，offset 保存在文件 path 中。
func Start(t *testing.T, broker *queue.Broker, path string) (*nettest.Server, *group.Coordinator) {
	store, err := group.OpenOffsetStore(path)
	check.OK(t, err)
	t.Cleanup(func() { store.Close() })
	var coordinator *group.Coordinator
	server := nettest.Start(t, broker, func(s *nettest.Server) {
		coordinator = group.NewSingleCoordinator(s.Address, store)
		coordinator.Register(s.Router)
	})
	go coordinator.Run(t.Context())
	return server, coordinator
}

// Session returns a session for the topic "orders", with a connection of its own.
//
// Session 返回订阅 "orders" 的 Session，它独占一条连接。
func Session(t *testing.T, s *nettest.Server, name string) *group.Session {
	return &group.Session{Client: nettest.Client(t, s.Address), Group: name, Topic: "orders"}
}

// Direct is like Start, without a network.
//
// Direct 与 Start 类似，但不经过网络。
func Direct(t *testing.T, broker *queue.Broker) (*nettest.Direct, *group.Coordinator) {
	store, err := group.OpenOffsetStore(filepath.Join(t.TempDir(), "offsets"))
	check.OK(t, err)
	t.Cleanup(func() { store.Close() })
	direct := nettest.NewDirect(broker)
	coordinator := group.NewSingleCoordinator("localhost:9092", store)
	coordinator.Register(direct.Router)
	go coordinator.Run(t.Context())
	return direct, coordinator
}
