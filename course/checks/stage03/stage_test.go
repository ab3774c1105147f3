package stage03

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"minikafka/course/batch"
	"minikafka/course/checks/check"
	"minikafka/course/disklog"
	"minikafka/course/queue"
)

// The tests append batches of two three-byte messages. Ten of them fill a segment.
//
// 测试写入的每个批次都是两条 3 字节的消息，十个批次正好写满一段。
var (
	batchBytes = int64(len(batch.Encode(0, pair(0, 0))))
	config     = disklog.Config{SegmentBytes: 10 * batchBytes, IndexIntervalBytes: 3 * batchBytes}
)

func pair(offset, timestamp int64) []queue.Message {
	return []queue.Message{
		{Value: fmt.Appendf(nil, "%03d", offset), Timestamp: timestamp},
		{Value: fmt.Appendf(nil, "%03d", offset+1), Timestamp: timestamp},
	}
}

func open(t *testing.T, dir string) *disklog.Log {
	t.Helper()
	log, err := disklog.Open(dir, config)
	check.OK(t, err)
	return log
}

func fill(t *testing.T, log *disklog.Log, batches int, timestamp int64) {
	t.Helper()
	for range batches {
		_, end := log.Offsets()
		_, err := log.Append(pair(end, timestamp))
		check.OK(t, err)
	}
}

// closedLog returns the directory of a log with offsets 0 to 49, in segments 0, 20 and 40.
//
// closedLog 返回一份日志的目录：offset 为 0 到 49，分成 0、20、40 三段。
func closedLog(t *testing.T) string {
	dir := t.TempDir()
	log := open(t, dir)
	fill(t, log, 25, 1)
	check.OK(t, log.Close())
	return dir
}

func readFile(t *testing.T, dir string, base int64, extension string) []byte {
	t.Helper()
	data, err := os.ReadFile(disklog.SegmentPath(dir, base, extension))
	check.OK(t, err)
	return data
}

func expectRange(t *testing.T, log *disklog.Log, start, end int64, en, zh string) {
	t.Helper()
	check.Equal(t, fmt.Sprint(log.Offsets()), fmt.Sprint(start, end), en, zh)
	for i, m := range check.ReadAll(t, log) {
		offset := start + int64(i)
		check.Equal(t, check.Entries([]queue.Message{m}), fmt.Sprintf("[%d:%03d]", offset, offset), en, zh)
	}
}

func TestIndex(t *testing.T) {
	index := disklog.Index{{Offset: 10, Position: 100}, {Offset: 20, Position: 200}}
	for offset, want := range map[int64]int64{0: 0, 9: 0, 10: 100, 19: 100, 20: 200, 99: 200} {
		check.Equal(t, index.Lookup(offset), want, "A scan that starts too late skips messages; too early is slow.",
			"扫描起点太靠后会漏消息，太靠前则白白多读。")
	}
	check.Equal(t, disklog.Index{}.Lookup(5), 0, "An empty index is valid.", "索引可以为空。")
}

func TestLogContract(t *testing.T) {
	log, err := disklog.Open(t.TempDir()+"/orders-0", disklog.Config{SegmentBytes: 8 << 10, IndexIntervalBytes: 256})
	check.OK(t, err)
	defer log.Close()
	check.LogContract(t, log)
}

func TestLogFiles(t *testing.T) {
	dir := closedLog(t)
	bases, err := disklog.ListSegments(dir)
	check.OK(t, err)
	check.Equal(t, bases, "[0 20 40]", "Segments must roll at SegmentBytes, or retention has nothing to delete.",
		"日志段应在达到 SegmentBytes 时滚动，否则保留策略无段可删。")
	data := readFile(t, dir, 20, ".log")
	check.True(t, bytes.HasPrefix(data, batch.Encode(20, pair(20, 1))), "Kafka's tools could not read this segment.",
		"Kafka 的工具读不了这个日志段：文件里应当只有一个接一个的批次。")
	index := readFile(t, dir, 20, ".index")
	check.True(t, len(index) >= 2*8 && len(index) <= 4*8, "The index must have about one entry per IndexIntervalBytes.",
		"稀疏索引应当大约每 IndexIntervalBytes 一项。", len(index)/8)
	for entry := range slices.Chunk(index, 8) {
		h, err := batch.Verify(data[min(len(data), int(binary.BigEndian.Uint32(entry[4:]))):])
		check.True(t, err == nil && h.LastOffset == 20+int64(binary.BigEndian.Uint32(entry)),
			"An index entry must hold the last offset and the position of one batch.", "索引项应是某个批次的最后一个 offset 和它的起始位置。")
	}
}

func TestLogLocate(t *testing.T) {
	dir := t.TempDir()
	log := open(t, dir)
	defer log.Close()
	fill(t, log, 15, 1)
	locate := func(offset, maxBytes int64) string {
		region, err := log.Locate(offset, maxBytes)
		region.Close()
		return fmt.Sprint(region.Position, region.Size, err)
	}
	check.Equal(t, locate(3, 1), fmt.Sprint(batchBytes, batchBytes, nil),
		"The first batch must be returned even if it is too large, or the consumer is stuck forever.",
		"第一个批次即使超限也要返回，否则消费者会永远卡在这里。")
	check.Equal(t, locate(20, 3*batchBytes-1), fmt.Sprint(0, 2*batchBytes, nil),
		"A region has as many whole batches as fit.", "Region 应包含放得下的所有完整批次。")
	file, err := os.OpenFile(disklog.SegmentPath(dir, 0, ".log"), os.O_WRONLY, 0)
	check.OK(t, err)
	defer file.Close()
	_, err = file.Write(make([]byte, batchBytes)) // Only a scan from the start notices this; 只有从段首扫描才会读到这里
	check.OK(t, err)
	check.Equal(t, locate(19, 1<<20), fmt.Sprint(9*batchBytes, batchBytes, nil),
		"Locate must use the index. Scanning from the start makes every fetch read the whole segment.",
		"Locate 应使用索引。从段首扫描的话，每次拉取都要把整段读一遍。")
}

func TestRecoveryTruncatesTornWrite(t *testing.T) {
	next := batch.Encode(50, pair(50, 1))
	flipped := bytes.Clone(next)
	flipped[len(flipped)-2] ^= 1
	for name, tail := range map[string][]byte{
		"intact": nil, "partial header": next[:20], "partial body": next[:len(next)-1], "checksum": flipped,
		"zeros": make([]byte, 300), "wrong offset": batch.Encode(7, pair(7, 1)),
	} {
		t.Run(name, func(t *testing.T) {
			dir := closedLog(t)
			intact := readFile(t, dir, 40, ".log")
			check.OK(t, os.WriteFile(disklog.SegmentPath(dir, 40, ".log"), slices.Concat(intact, tail), 0o644))
			check.OK(t, os.Remove(disklog.SegmentPath(dir, 0, ".index")))
			check.OK(t, os.WriteFile(disklog.SegmentPath(dir, 20, ".index"), []byte("not an index...."), 0o644))
			log := open(t, dir)
			defer log.Close()
			expectRange(t, log, 0, 50, "Recovery must keep exactly the valid batches.", "恢复之后应当恰好保留所有有效批次。")
			check.Equal(t, len(readFile(t, dir, 40, ".log")), len(intact),
				"The invalid bytes are still in the file, where they would corrupt a closed segment.",
				"无效字节还留在文件里，等这一段滚动之后就成了损坏的旧段。")
			fill(t, log, 10, 1)
			expectRange(t, log, 0, 70, "Appends must continue after the last valid batch.", "恢复后应从最后一个有效批次之后继续写。")
		})
	}
}

func TestRecoveryKeepsCorruptOldSegment(t *testing.T) {
	dir := closedLog(t)
	data := readFile(t, dir, 20, ".log")
	data[batchBytes-2] ^= 1
	path := disklog.SegmentPath(dir, 20, ".log")
	check.OK(t, os.WriteFile(path, data, 0o644))
	_, err := disklog.Open(dir, config)
	check.Is(t, err, queue.ErrCorruptMessage, "A crash cannot corrupt an old segment, so report it.",
		"崩溃不会损坏旧段，这种情况应当报错。")
	check.Equal(t, len(readFile(t, dir, 20, ".log")), len(data),
		"Truncating an old segment destroys acknowledged messages.",
		"截断旧段会毁掉已经确认的消息。")
	check.OK(t, os.Remove(path))
	_, err = disklog.Open(dir, config)
	check.Is(
		t, err, queue.ErrCorruptMessage, "Consumers would silently skip the missing segment.", "缺了一段却不报错，消费者会悄悄漏消息。",
	)
}

// TestRecoveryAfterKill runs itself as a child process, which appends until it is killed.
//
// TestRecoveryAfterKill 把自己作为子进程再运行一遍，子进程不停地追加，直到被杀掉。
func TestRecoveryAfterKill(t *testing.T) {
	if dir := os.Getenv("COURSE_WRITER_DIR"); dir != "" {
		for log := open(t, dir); ; {
			fill(t, log, 1, 1)
			_, end := log.Offsets()
			fmt.Println("acknowledged", end)
		}
	}
	dir := t.TempDir()
	for range 3 {
		child := exec.CommandContext(check.Context(t), os.Args[0], "-test.run=^TestRecoveryAfterKill$")
		child.Env = append(os.Environ(), "COURSE_WRITER_DIR="+dir)
		child.Stderr = os.Stderr
		stdout, err := child.StdoutPipe()
		check.OK(t, err)
		check.OK(t, child.Start())
		var acknowledged int64
		for lines, n := bufio.NewScanner(stdout), 0; lines.Scan(); n++ {
			_, _ = fmt.Sscanf(lines.Text(), "acknowledged %d", &acknowledged)
			if n == 24 {
				check.OK(t, child.Process.Kill())
			}
		}
		_ = child.Wait() // It reports the kill; 返回的错误只是说进程被杀了
		log := open(t, dir)
		_, end := log.Offsets()
		check.True(t, acknowledged > 0 && end >= acknowledged,
			"kill -9 lost acknowledged messages. Were they still in a buffer of the process?",
			"kill -9 之后丢了已确认的消息。它们是不是还在进程自己的缓冲区里？", end, acknowledged)
		expectRange(t, log, 0, end, "The log is corrupt after kill -9.", "kill -9 之后日志内容不对。")
		check.OK(t, log.Close())
	}
}

func TestRetention(t *testing.T) {
	dir := t.TempDir()
	now := time.Now()
	log := open(t, dir)
	fill(t, log, 15, 1)
	fill(t, log, 1, now.UnixMilli()) // The only recent batch is in the middle of the second segment; 只有这个批次没过期，它在第二段的中间
	fill(t, log, 29, 1)
	check.OK(t, log.Close())
	log = open(t, dir)
	check.OK(t, log.DeleteOldSegments(now, disklog.Retention{}))
	expectRange(t, log, 0, 90, "Without limits, nothing may be deleted.", "没有限制时不能删除任何数据。")
	check.OK(t, log.DeleteOldSegments(now, disklog.Retention{MaxAge: time.Hour}))
	expectRange(t, log, 20, 90, "Deletion must stop at the first segment with an unexpired message.",
		"遇到第一个含有未过期消息的段，删除就应停止。")
	check.OK(t, log.DeleteOldSegments(now, disklog.Retention{MaxBytes: 16 * batchBytes}))
	expectRange(t, log, 40, 90, "The log must keep at least MaxBytes.", "按大小删除之后，日志不能小于 MaxBytes。")
	_, err := log.Read(39, 1)
	check.Is(t, err, queue.ErrOffsetOutOfRange, "A consumer must learn that it missed messages.", "消费者应当知道自己错过了消息。")
	check.OK(t, log.DeleteOldSegments(now, disklog.Retention{MaxAge: time.Hour}))
	check.OK(t, log.Close())
	log = open(t, dir)
	defer log.Close()
	expectRange(t, log, 80, 90, "Only the active segment must remain; without it, offsets would restart at 0.",
		"应当只剩下活跃段；连它也删掉的话，重启后 offset 会从 0 重新开始。")
}

func TestTruncate(t *testing.T) {
	for offset, end := range map[int64]int64{99: 50, 50: 50, 45: 44, 40: 40, 23: 22, 0: 0} {
		dir := closedLog(t)
		log := open(t, dir)
		check.OK(t, log.Truncate(offset))
		expectRange(
			t, log, 0, end, "Truncate removes whole batches from the offset on.", "Truncate 应从该 offset 所在批次起整批删除。",
		)
		// Batches of another size make stale index entries point into the middle of a batch.
		// 换一种大小的批次，残留的索引项就会指到批次中间。
		for i := range int64(12) {
			check.Append(t, log, fmt.Sprintf("%03d", end+i))
		}
		for i := range int64(12) {
			_, err := log.Read(end+i, 1)
			check.Is(t, err, nil, "The index still has entries for removed batches.", "索引里还留着已删除批次的项。")
		}
		check.OK(t, log.Close())
		log = open(t, dir)
		expectRange(t, log, 0, end+12, "Truncated messages came back after a restart.", "被截断的消息在重启后又出现了。")
		check.OK(t, log.Close())
	}
}
