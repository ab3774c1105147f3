package stage03

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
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

// expectNoOpenFiles finds leaked file descriptors. It can see them only on Linux.
//
// expectNoOpenFiles 查找泄漏的文件描述符。只有在 Linux 上才看得到。
func expectNoOpenFiles(t *testing.T, dir string) {
	t.Helper()
	links, _ := filepath.Glob("/proc/self/fd/*")
	for _, link := range links {
		target, _ := os.Readlink(link)
		check.True(t, !strings.HasPrefix(target, dir),
			"A file is still open. The broker runs out of descriptors, and a deleted segment keeps its disk space.",
			"有文件没有关闭。Broker 会耗尽文件描述符，已删除的段也仍然占着磁盘。",
			check.Want("no open file / 没有未关闭的文件"), target)
	}
}

func TestIndex(t *testing.T) {
	index := disklog.Index{{Offset: 10, Position: 100}, {Offset: 20, Position: 200}}
	for offset, want := range map[int64]int64{0: 0, 9: 0, 10: 100, 19: 100, 20: 200, 99: 200} {
		check.Arguments(t, "index=%v offset=%d", index, offset)
		check.Equal(t, index.Lookup(offset), want, "A scan that starts too late skips messages; too early is slow.",
			"扫描起点太靠后会漏消息，太靠前则白白多读。")
	}
	check.ClearArguments()
	check.Equal(t, disklog.Index{}.Lookup(5), 0,
		"An empty index is valid. Lookup must return 0, or a new segment is unreadable.",
		"索引可以为空。此时 Lookup 应返回 0，否则新的段读不了。")
}

// writeSegments returns a directory with full segments at the bases, except that the one at 40 ends at
// offset 49. It needs no Append.
//
// writeSegments 不用 Append，直接写出以 bases 开头的各段：除了 40 那一段只到 offset 49，其余都是满的。
func writeSegments(t *testing.T, bases ...int64) string {
	dir := t.TempDir()
	for _, base := range bases {
		var data []byte
		for offset := base; offset < min(base+20, 50); offset += 2 {
			data = append(data, batch.Encode(offset, pair(offset, 1))...)
		}
		check.OK(t, os.WriteFile(disklog.SegmentPath(dir, base, ".log"), data, 0o644))
	}
	return dir
}

func TestOpenExample(t *testing.T) {
	expect := func(files, dir, want, en, zh string) {
		t.Helper()
		log, err := disklog.Open(dir, config)
		got := "ErrCorruptMessage"
		if !errors.Is(err, queue.ErrCorruptMessage) {
			check.OK(t, err)
			start, end := log.Offsets()
			got = fmt.Sprintf("Offsets = %d, %d", start, end)
			check.OK(t, log.Close())
		}
		check.Step(t, "Open with "+files, got, want, en, zh)
		expectNoOpenFiles(t, dir)
	}
	expect("no directory", filepath.Join(writeSegments(t), "orders-0"), "Offsets = 0, 0",
		"Open creates a missing directory and an empty segment, or no topic can be created.",
		"Open 应创建不存在的目录和一个空段，否则建不了 Topic。")
	expect("20.log and 40.log", writeSegments(t, 20, 40), "Offsets = 20, 50",
		"The log starts at its first segment and ends after its last batch. Otherwise offsets are reused.",
		"日志从第一段开始，到最后一个批次之后结束，否则 offset 会被重复使用。")

	dir := writeSegments(t, 0, 20, 40)
	intact := readFile(t, dir, 40, ".log")
	check.OK(t, os.WriteFile(disklog.SegmentPath(dir, 40, ".log"), slices.Concat(intact, intact[:30]), 0o644))
	expect("30 stray bytes in 40.log", dir, "Offsets = 0, 50",
		"Open keeps the valid batches of the last segment and succeeds, or the broker cannot start after a crash.",
		"Open 应保留最后一段里的有效批次，并成功返回，否则崩溃之后 Broker 无法启动。")
	check.Equal(t, len(readFile(t, dir, 40, ".log")), len(intact),
		"Open must truncate the file. The invalid bytes would corrupt a closed segment.",
		"Open 应截断文件，否则等这一段滚动之后，无效字节就成了旧段里的损坏。")

	dir = writeSegments(t, 0, 20, 40)
	data := readFile(t, dir, 20, ".log")
	data[len(data)-2] ^= 1
	check.OK(t, os.WriteFile(disklog.SegmentPath(dir, 20, ".log"), data, 0o644))
	expect("a bad CRC in 20.log", dir, "ErrCorruptMessage",
		"A crash cannot corrupt an old segment, so report it. Otherwise messages are lost silently.",
		"崩溃不会损坏旧段，这种情况应当报错，否则消息会悄悄丢失。")
	expect("0.log and 40.log", writeSegments(t, 0, 40), "ErrCorruptMessage",
		"Consumers would silently skip the missing segment.", "缺了一段却不报错，消费者会悄悄漏消息。")
}

func TestLogFiles(t *testing.T) {
	dir := closedLog(t)
	bases, err := disklog.ListSegments(dir)
	check.OK(t, err)
	check.Equal(t, bases, "[0 20 40]", "Segments must roll at SegmentBytes, or retention has nothing to delete.",
		"日志段应在达到 SegmentBytes 时滚动，否则保留策略无段可删。")
	data := readFile(t, dir, 20, ".log")
	check.True(t, bytes.HasPrefix(data, batch.Encode(20, pair(20, 1))),
		"Kafka's tools could not read this segment.", "Kafka 的工具读不了这个日志段：文件里应当只有一个接一个的批次。",
		check.Want("a file that starts with the batch at offset 20 / 文件以 offset 20 的批次开头"))
	index := readFile(t, dir, 20, ".index")
	check.True(t, len(index) >= 2*8 && len(index) <= 4*8,
		"The index must have about one entry per IndexIntervalBytes. With fewer, reads are slow; more waste memory.",
		"稀疏索引应当大约每 IndexIntervalBytes 一项。太少则读得慢，太多则浪费内存。",
		check.Want("2 to 4 entries / 2 到 4 项"), len(index)/8)
	for entry := range slices.Chunk(index, 8) {
		h, err := batch.Verify(data[min(len(data), int(binary.BigEndian.Uint32(entry[4:]))):])
		check.True(t, err == nil && h.LastOffset == 20+int64(binary.BigEndian.Uint32(entry)),
			"An index entry must hold the last offset and the position of one batch, or reads start at "+
				"the wrong place.", "索引项应是某个批次的最后一个 offset 和它的起始位置，否则读取会从错误的位置开始。",
			check.Want("the last offset and position of a batch / 某个批次的最后一个 offset 和起始位置"), entry, err)
	}
}

func TestLogContract(t *testing.T) {
	log, err := disklog.Open(t.TempDir()+"/orders-0", disklog.Config{SegmentBytes: 8 << 10, IndexIntervalBytes: 256})
	check.OK(t, err)
	defer log.Close()
	check.LogContract(t, log)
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
		"A region has as many whole batches as fit. Fewer cost extra fetches, and more exceed the client's limit.",
		"Region 应包含放得下的所有完整批次。少了要多拉取几次，多了会超出客户端的上限。")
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
			expectRange(t, log, 0, 50, "Recovery must keep exactly the valid batches, or messages are lost or corrupt.",
				"恢复之后应当恰好保留所有有效批次，否则消息会丢失或损坏。")
			check.Equal(t, len(readFile(t, dir, 40, ".log")), len(intact),
				"The invalid bytes are still in the file, where they would corrupt a closed segment.",
				"无效字节还留在文件里，等这一段滚动之后就成了损坏的旧段。")
			fill(t, log, 10, 1)
			expectRange(t, log, 0, 70,
				"Appends must continue after the last valid batch, or new messages are unreadable.",
				"恢复后应从最后一个有效批次之后继续写，否则新消息会读不出来。")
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
	check.Is(t, err, queue.ErrCorruptMessage,
		"A crash cannot corrupt an old segment, so report it. Otherwise messages are lost silently.",
		"崩溃不会损坏旧段，这种情况应当报错，否则消息会悄悄丢失。")
	check.Equal(t, len(readFile(t, dir, 20, ".log")), len(data),
		"Truncating an old segment destroys acknowledged messages.",
		"截断旧段会毁掉已经确认的消息。")
	data[batchBytes-2] ^= 1
	check.OK(t, os.WriteFile(path, append(data, "garbage"...), 0o644))
	_, err = disklog.Open(dir, config)
	check.Is(t, err, queue.ErrCorruptMessage,
		"Invalid bytes at the end of an old segment are corruption too. Unreported, a failing disk goes unnoticed.",
		"旧段末尾的无效字节同样是损坏，应当报错，否则没人发现磁盘出了问题。")

	check.OK(t, os.Remove(path))
	_, err = disklog.Open(dir, config)
	check.Is(
		t, err, queue.ErrCorruptMessage, "Consumers would silently skip the missing segment.", "缺了一段却不报错，消费者会悄悄漏消息。",
	)
	expectNoOpenFiles(t, dir)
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
	expectRange(t, log, 0, 90,
		"Without limits, nothing may be deleted, or consumers lose messages that were to be kept.",
		"没有限制时不能删除任何数据，否则本应保留的消息会丢失。")
	check.OK(t, log.DeleteOldSegments(now, disklog.Retention{MaxAge: time.Hour}))
	expectRange(t, log, 20, 90,
		"Deletion must stop at the first segment with an unexpired message, or messages are lost before their time.",
		"遇到第一个含有未过期消息的段，删除就应停止，否则消息还没过期就丢了。")
	check.OK(t, log.DeleteOldSegments(now, disklog.Retention{MaxBytes: 16 * batchBytes}))
	expectRange(t, log, 40, 90, "The log must keep at least MaxBytes, or messages are deleted too early.",
		"按大小删除之后，日志不能小于 MaxBytes，否则消息会被过早删除。")
	_, err := log.Read(39, 1)
	check.Is(t, err, queue.ErrOffsetOutOfRange,
		"A consumer must learn that it missed messages, or the loss goes unnoticed.", "消费者应当知道自己错过了消息，否则没人发现消息丢了。")
	check.OK(t, log.DeleteOldSegments(now, disklog.Retention{MaxAge: time.Hour}))
	check.OK(t, log.Close())
	expectNoOpenFiles(t, dir)
	log = open(t, dir)
	defer log.Close()
	expectRange(t, log, 80, 90, "Only the active segment must remain; without it, offsets would restart at 0.",
		"应当只剩下活跃段；连它也删掉的话，重启后 offset 会从 0 重新开始。")
}

func TestTruncate(t *testing.T) {
	for offset, end := range map[int64]int64{99: 50, 50: 50, 45: 44, 40: 40, 23: 22, 0: 0} {
		check.Arguments(t, "offset=%d", offset)
		dir := closedLog(t)
		log := open(t, dir)
		check.OK(t, log.Truncate(offset))
		expectRange(
			t, log, 0, end,
			"Truncate removes whole batches from the offset on. "+
				"Otherwise a follower's log differs from its leader's.",
			"Truncate 应从该 offset 所在批次起整批删除，否则 Follower 的日志会与 Leader 不一致。",
		)
		// Batches of another size make stale index entries point into the middle of a batch.
		// 换一种大小的批次，残留的索引项就会指到批次中间。
		for i := range int64(12) {
			check.Append(t, log, fmt.Sprintf("%03d", end+i))
		}
		for i := range int64(12) {
			_, err := log.Read(end+i, 1)
			check.Is(t, err, nil, "The index still has entries for removed batches. Reads of new messages fail.",
				"索引里还留着已删除批次的项。新消息会因此读不出来。")
		}
		check.OK(t, log.Close())
		expectNoOpenFiles(t, dir)
		log = open(t, dir)
		expectRange(t, log, 0, end+12,
			"Truncated messages came back after a restart. The follower would differ from its leader.",
			"被截断的消息在重启后又出现了。Follower 会与 Leader 不一致。")
		check.OK(t, log.Close())
	}
}

func TestLogLocateFillsLimit(t *testing.T) {
	log := open(t, closedLog(t))
	defer log.Close()
	region, err := log.Locate(0, 3*batchBytes)
	check.OK(t, err)
	defer region.Close()
	check.Equal(t, region.Size, 3*batchBytes, "A batch that ends exactly at maxBytes fits. Omitting it costs a fetch.",
		"恰好在 maxBytes 处结束的批次是放得下的，漏掉它会多一次拉取。")
}

func TestRetentionKeepsLargeActiveBatch(t *testing.T) {
	dir := t.TempDir()
	log := open(t, dir)
	defer log.Close()
	_, err := log.Append([]queue.Message{{Value: make([]byte, 2*config.SegmentBytes), Timestamp: 1}})
	check.OK(t, err)
	check.OK(t, log.DeleteOldSegments(time.Now(), disklog.Retention{MaxAge: time.Hour}))
	bases, _ := disklog.ListSegments(dir)
	check.Equal(t, bases, "[0]", "An empty segment must not roll. Retention would delete the active segment's file.",
		"空的段不能滚动，否则保留策略会删掉活跃段的文件。")
}

func TestLogCloseWritesIndex(t *testing.T) {
	dir := closedLog(t)
	index, _ := os.ReadFile(disklog.SegmentPath(dir, 40, ".index"))
	check.True(t, len(index) > 0,
		"Close must write the index of the active segment, or Kafka's tools cannot use it.",
		"Close 应写出活跃段的索引，否则 Kafka 的工具用不了它。",
		check.Want("an index file with entries / 非空的索引文件"))
	log := open(t, dir)
	check.OK(t, log.Close())
	_, err := log.Append(pair(50, 1))
	check.True(t, err != nil, "An Append that cannot write must fail, or an acknowledged message is lost.",
		"写不进文件的 Append 应当报错，否则已确认的消息会丢失。")
}

// block puts a directory in place of a file, so that the file can be neither written nor deleted.
//
// block 用一个目录顶替某个文件，使它既写不了也删不掉。
func block(t *testing.T, path string) (unblock func()) {
	if err := os.RemoveAll(path); err != nil {
		t.Skip("This system cannot replace an open file. 这个系统不能替换已打开的文件。", err)
	}
	check.OK(t, os.MkdirAll(filepath.Join(path, "blocked"), 0o755))
	return func() { check.OK(t, os.RemoveAll(path)) }
}

func TestLogReportsFileErrors(t *testing.T) {
	dir := closedLog(t)
	block(t, disklog.SegmentPath(dir, 40, ".log"))
	for _, unusable := range []string{dir, filepath.Join(disklog.SegmentPath(dir, 0, ".log"), "below a file")} {
		_, err := disklog.Open(unusable, config)
		check.True(t, err != nil, "Open must fail if it cannot use its files, or the broker starts without its data.",
			"文件不可用时 Open 应当报错，否则 Broker 会在缺数据的情况下启动。", unusable)
	}

	dir = t.TempDir()
	log := open(t, dir)
	fill(t, log, 10, 1)
	defer log.Close()
	unblock := block(t, disklog.SegmentPath(dir, 20, ".log"))
	_, err := log.Append(pair(20, 1))
	check.True(t, err != nil, "Append must fail if the segment cannot roll, or a full disk goes unnoticed.",
		"日志段滚动失败时 Append 应当报错，否则没人发现磁盘出了问题。")
	unblock()
	fill(t, log, 1, 1)
	expectRange(t, log, 0, 22,
		"A failed Append must store nothing and leave the log usable, or a retry fails or duplicates messages.",
		"失败的 Append 应当什么也不存，日志之后仍然可用，否则重试会失败或产生重复消息。")
}

// Any call up to the roll or Close may report the error, depending on when you create the index file.
//
// 滚动或 Close 之前的任何一次调用都可以报告这个错误，取决于你何时创建索引文件。
func TestLogReportsIndexErrors(t *testing.T) {
	for _, batches := range []int{11, 5} {
		check.Arguments(t, "batches=%d", batches)
		dir := t.TempDir()
		block(t, disklog.SegmentPath(dir, 0, ".index"))
		log, err := disklog.Open(dir, config)
		if err != nil {
			continue
		}
		for range batches {
			_, appendErr := log.Append(pair(0, 1))
			err = errors.Join(err, appendErr)
		}
		closeErr := log.Close()
		rolled := batches > 10
		check.True(t, err != nil || !rolled && closeErr != nil,
			"Append and Close must report an index that they cannot write, or a failing disk goes unnoticed.",
			"索引写不出来时，Append 和 Close 都应当报错，否则没人发现磁盘出了问题。",
			check.Want("an error / 返回错误"))
	}
}

func TestTruncateAndLocateReportCorruptHeader(t *testing.T) {
	dir := closedLog(t)
	log := open(t, dir)
	defer log.Close()
	// The second batch of the active segment is cut off while the log is open.
	// 日志打开期间，活跃段从第二个批次起被截断了。
	check.OK(t, os.Truncate(disklog.SegmentPath(dir, 40, ".log"), batchBytes+1))
	for _, offset := range []int64{40, 44} {
		check.Arguments(t, "offset=%d", offset)
		region, err := log.Locate(offset, 1<<20)
		region.Close()
		check.True(t, err != nil || region.Size > 0,
			"A failed read must not look like the end of the log, or the consumer waits forever.",
			"读取失败不能表现得像是读到了末尾，否则消费者会永远等下去。",
			check.Want("an error or some data / 返回错误或数据"))
	}
	check.ClearArguments()
	err := log.Truncate(44)
	_, end := log.Offsets()
	check.True(t, err != nil || end == 44,
		"Truncate must fail or end at the offset, or a follower keeps wrong messages.",
		"Truncate 要么报错，要么恰好截到该 offset，否则 Follower 的日志是错的。",
		check.Want("an error, or log end offset 44 / 返回错误，或 LEO 为 44"), end)
}

func TestRetentionLimits(t *testing.T) {
	dir := t.TempDir()
	log := open(t, dir)
	defer log.Close()
	written := time.UnixMilli(1_700_000_000_000)
	fill(t, log, 35, written.UnixMilli())
	age := disklog.Retention{MaxAge: time.Hour}
	check.OK(t, log.DeleteOldSegments(written.Add(time.Hour), age))
	expectRange(t, log, 0, 70,
		"Timestamps are in milliseconds, and a message of exactly MaxAge is not older than that. "+
			"Otherwise messages are deleted too early.",
		"时间戳的单位是毫秒，恰好 MaxAge 的消息还不算过期，否则消息会被过早删除。")
	check.OK(t, log.DeleteOldSegments(written, disklog.Retention{MaxBytes: 25 * batchBytes}))
	expectRange(t, log, 20, 70,
		"Exactly MaxBytes remain without the oldest segment, so it must be deleted. "+
			"Otherwise the log uses more disk than configured.",
		"删掉最旧的段之后恰好还剩 MaxBytes，所以应当删除它，否则日志占用的磁盘会超出配置。")
	check.OK(t, log.DeleteOldSegments(written, disklog.Retention{MaxBytes: 1}))
	expectRange(t, log, 60, 70, "One call deletes all excess segments, or the disk fills up.",
		"一次调用应删掉所有多余的段，否则磁盘会被写满。")
	fill(t, log, 10, written.UnixMilli())
	check.OK(t, log.DeleteOldSegments(written.Add(time.Hour+time.Second), age))
	expectRange(t, log, 80, 90,
		"An expired segment must be deleted. Timestamps are in milliseconds. Otherwise the disk fills up.",
		"过期的段应当删除。时间戳的单位是毫秒。不删除的话，磁盘会被写满。")
	_, err := os.Stat(disklog.SegmentPath(dir, 0, ".index"))
	check.Is(t, err, fs.ErrNotExist, "The index must be deleted with its segment, or such files pile up.",
		"索引应随日志段一起删除，否则会越积越多。")
}

func TestTruncateBeforeStart(t *testing.T) {
	dir := closedLog(t)
	check.OK(t, os.Remove(disklog.SegmentPath(dir, 0, ".log")))
	check.OK(t, os.Remove(disklog.SegmentPath(dir, 0, ".index")))
	log := open(t, dir)
	defer log.Close()
	check.Is(t, log.Truncate(19), queue.ErrOffsetOutOfRange,
		"The log cannot end before its start. Without an error, the follower continues at a wrong offset.",
		"日志的末尾不能早于它的起点。不报错的话，Follower 会从错误的 offset 继续。")
}

func TestFailedDeletionIsReported(t *testing.T) {
	dir := closedLog(t)
	log := open(t, dir)
	defer log.Close()
	reported := func(base int64, err error) {
		t.Helper()
		_, statErr := os.Stat(disklog.SegmentPath(dir, base, ".log"))
		check.True(t, err != nil || statErr != nil,
			"A segment that cannot be deleted is an error, because its messages return after a restart.",
			"删不掉的段应当报错，因为它的消息在重启后又会出现。",
			check.Want("an error, or a deleted segment / 返回错误，或该段已删除"))
	}
	block(t, disklog.SegmentPath(dir, 0, ".log"))
	reported(0, log.DeleteOldSegments(time.Now(), disklog.Retention{MaxBytes: 15 * batchBytes}))
	block(t, disklog.SegmentPath(dir, 40, ".log"))
	reported(40, log.Truncate(30))
}

func TestRetentionIsSafeForConcurrentUse(t *testing.T) {
	log := open(t, t.TempDir())
	defer log.Close()
	errs := make([]error, 4)
	var appending atomic.Int32
	appending.Store(2)
	check.Concurrently(len(errs), func(worker int) {
		if worker < 2 {
			defer appending.Add(-1)
			for range 40 {
				_, err := log.Append(pair(0, 1))
				errs[worker] = errors.Join(errs[worker], err)
			}
			return
		}
		for ; appending.Load() > 0 && errs[worker] == nil; time.Sleep(50 * time.Microsecond) {
			start, _ := log.Offsets()
			if _, err := log.Read(start, 100); !errors.Is(err, queue.ErrOffsetOutOfRange) {
				errs[worker] = errors.Join(err, log.DeleteOldSegments(time.Now(), disklog.Retention{MaxBytes: 1}))
			}
		}
	})
	check.Is(t, errors.Join(errs...), nil,
		"Retention runs while clients read and write. A race makes their requests fail. Do all methods take the lock?",
		"保留策略运行时，客户端仍在读写。竞态会让它们的请求失败。每个方法都加锁了吗？")
}
