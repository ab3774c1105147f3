package wirediff

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// moveToDir returns an AlterReplicaLogDirs entry that moves partitions of topic to dir.
func moveToDir(dir, topic string, partitions ...int32) kmsg.AlterReplicaLogDirsRequestDir {
	return kmsg.AlterReplicaLogDirsRequestDir{
		Dir:    dir,
		Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: topic, Partitions: partitions}},
	}
}

func alterLogDirs(dirs ...kmsg.AlterReplicaLogDirsRequestDir) *kmsg.AlterReplicaLogDirsRequest {
	return &kmsg.AlterReplicaLogDirsRequest{Dirs: dirs}
}

// logDirs returns the broker's log directories and the directory that holds partition 0 of topic.
func (s *script) logDirs(topic string) (all []string, currentDir string) {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.Topics = []kmsg.DescribeLogDirsRequestTopic{{Topic: topic, Partitions: []int32{0}}}
	for _, d := range s.sendUnrecorded(4, req).(*kmsg.DescribeLogDirsResponse).Dirs {
		all = append(all, d.Dir)
		if len(d.Topics) > 0 && !d.Topics[0].Partitions[0].IsFuture {
			currentDir = d.Dir
		}
	}
	return all, currentDir
}

// alterLogDirsScenario covers AlterReplicaLogDirs validation on a broker with one log directory.
func alterLogDirsScenario(s *script) {
	t := s.createTopic("t", 2)
	_, currentDir := s.logDirs(t)
	for v := int16(1); v <= 2; v++ {
		request := func(step string, dirs ...kmsg.AlterReplicaLogDirsRequestDir) {
			s.send(fmt.Sprintf("%s v%d", step, v), v, alterLogDirs(dirs...))
		}
		request("nothing")
		request("where it is", moveToDir(currentDir, t, 0, 1))
		request("unknown directory", moveToDir("/none", t, 0))
		request("a relative path", moveToDir("data", t, 0))
		request("a path with a slash at its end", moveToDir(currentDir+"/", t, 0))
		request("unknown partitions", moveToDir(currentDir, t, 7, -1))
		request("unknown topic", moveToDir(currentDir, s.scopedName("none"), 0))
		request("unknown topic, unknown directory", moveToDir("/none", s.scopedName("none"), 0))
		request("a long name", moveToDir(currentDir, s.scopedName(strings.Repeat("n", 210-len(s.scopedName("")))), 0))
		request("a longer name", moveToDir(currentDir, s.scopedName(strings.Repeat("n", 240-len(s.scopedName("")))), 0))
		request("a longer name, unknown directory",
			moveToDir("/none", s.scopedName(strings.Repeat("n", 240-len(s.scopedName("")))), 0))
		request("a partition twice", moveToDir(currentDir, t, 0), moveToDir("/none", t, 0))
		request("a partition twice, the other way", moveToDir("/none", t, 0), moveToDir(currentDir, t, 0))
		request("two directories", moveToDir(currentDir, t, 0), moveToDir("/none", t, 1))
	}
}

// logDirMoveScenario covers replica moves between two log directories, including a cordoned
// directory.
func logDirMoveScenario(s *script) {
	t := s.createTopic("t", 1)
	s.appendBatches(t, newBatch("a", "b"))
	all, currentDir := s.logDirs(t)
	other := all[0]
	if other == currentDir {
		other = all[1]
	}
	describe := func(step, topic string) {
		req := kmsg.NewPtrDescribeLogDirsRequest()
		req.Topics = []kmsg.DescribeLogDirsRequestTopic{{Topic: topic, Partitions: []int32{0}}}
		s.send(step, 4, req)
	}
	s.send("move", 2, alterLogDirs(moveToDir(other, t, 0)))
	s.await("the replica to move", func() bool { _, currentDir := s.logDirs(t); return currentDir == other })
	s.send("where it is", 2, alterLogDirs(moveToDir(other, t, 0)))
	s.send("fetch", 12, s.fetch(12, t, 0))
	for i, dir := range all {
		name := fmt.Sprintf("later%d", i)
		s.send(fmt.Sprintf("not there yet %d", i), 2, alterLogDirs(moveToDir(dir, s.scopedName(name), 0)))
		describe(fmt.Sprintf("where it was made %d", i), s.createTopic(name, 1))
	}
	describe("describe", t)
	s.sendUnrecorded(1, incrementalAlterConfigs(
		kmsg.ConfigResourceTypeBroker, "1", configOp(kmsg.IncrementalAlterConfigOpSet, "cordoned.log.dirs", currentDir),
	))
	s.await("the log directory to be cordoned", func() bool {
		for _, d := range s.sendUnrecorded(
			5, kmsg.NewPtrDescribeLogDirsRequest(),
		).(*kmsg.DescribeLogDirsResponse).Dirs {
			if d.IsCordoned {
				return true
			}
		}
		return false
	})
	s.send("to a cordoned directory", 2, alterLogDirs(moveToDir(currentDir, t, 0)))
	s.send("unknown topic, to a cordoned directory", 2, alterLogDirs(moveToDir(currentDir, s.scopedName("none"), 0)))
	for i, dir := range all {
		if dir == currentDir {
			s.send("where it is, cordoned", 2,
				alterLogDirs(moveToDir(currentDir, s.scopedName(fmt.Sprintf("later%d", i)), 0)))
		}
	}
	s.sendUnrecorded(1, incrementalAlterConfigs(
		kmsg.ConfigResourceTypeBroker, "1", configOp(kmsg.IncrementalAlterConfigOpDelete, "cordoned.log.dirs", nil),
	))
}
