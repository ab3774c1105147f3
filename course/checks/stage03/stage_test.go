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
		check.Equal(t, index.Lookup(offset), want,
			"Lookup returns the position of the last entry at or below the offset. "+
				"A scan that starts later skips messages, and one that starts earlier is slow.",
			"Lookup 应返回不大于 offset 的最后一项的位置。扫描起点太靠后会漏消息，太靠前则白白多读。")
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
	expect("no directory", filepath.Join(writeSegments(t), "data", "orders-0"), "Offsets = 0, 0",
		"Open creates a missing directory, its parents and an empty segment, or no topic can be created.",
		"Open 应创建不存在的目录（包括上级目录）和一个空段，否则建不了 Topic。")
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

	expect("0.log and 10.log, which overlap", writeSegments(t, 0, 10), "ErrCorruptMessage",
		"A segment must start exactly where the previous one ends, or one offset has two messages.",
		"每一段都必须恰好从上一段结束的地方开始，否则同一个 offset 会对应两条消息。")
	expect("40.log and an empty 50.log", writeSegments(t, 40, 50), "Offsets = 40, 50",
		"An empty last segment is valid, and the LEO is its base offset. Otherwise offsets are reused.",
		"最后一段可以是空文件，这时 LEO 就是它的起始 offset，否则 offset 会被重复使用。")
	dir = writeSegments(t, 20)
	check.OK(t, os.WriteFile(disklog.SegmentPath(dir, 40, ".log"), batch.Encode(42, pair(42, 1)), 0o644))
	expect("a 40.log whose first batch starts at 42", dir, "Offsets = 20, 40",
		"A segment's first batch is valid only if its BaseOffset is the file's name. Otherwise the log has a gap.",
		"段里第一个批次的 BaseOffset 必须等于文件名，才算有效，否则日志会出现空洞。")
}

// tornTails returns what a crash can leave after the batch that ends at offset 49.
//
// tornTails 返回崩溃可能留在 offset 49 之后的各种内容。
func tornTails() map[string][]byte {
	next := batch.Encode(50, pair(50, 1))
	flipped := bytes.Clone(next)
	flipped[len(flipped)-2] ^= 1
	return map[string][]byte{
		"intact": nil, "partial header": next[:20], "partial body": next[:len(next)-1], "checksum": flipped,
		"zeros": make([]byte, 300), "wrong offset": batch.Encode(7, pair(7, 1)),
		"checksum, then a valid batch": slices.Concat(flipped, batch.Encode(52, pair(52, 1))),
	}
}

func TestOpenTruncatesTornWrite(t *testing.T) {
	for name, tail := range tornTails() {
		check.Arguments(t, "end of 40.log: %s", name)
		dir := writeSegments(t, 20, 40)
		intact := readFile(t, dir, 40, ".log")
		check.OK(t, os.WriteFile(disklog.SegmentPath(dir, 40, ".log"), slices.Concat(intact, tail), 0o644))
		log := open(t, dir)
		check.Equal(t, fmt.Sprint(log.Offsets()), "20 50",
			"A batch is valid only if it passes batch.Verify and its BaseOffset follows the previous batch. "+
				"Otherwise consumers get corrupt or repeated messages.",
			"批次要通过 batch.Verify，而且 BaseOffset 紧接上一个批次，才算有效，否则消费者会读到损坏或重复的消息。")
		check.Equal(t, len(readFile(t, dir, 40, ".log")), len(intact),
			"Open must truncate the file. The invalid bytes would corrupt a closed segment.",
			"Open 应截断文件，否则等这一段滚动之后，无效字节就成了旧段里的损坏。")
		check.OK(t, log.Close())
	}
}

func TestOpenKeepsCorruptOldSegment(t *testing.T) {
	dir := writeSegments(t, 0, 20, 40)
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

func TestOpenChangesNothingInCorruptLog(t *testing.T) {
	dir := writeSegments(t, 0, 40)
	torn := append(readFile(t, dir, 40, ".log"), "torn"...)
	check.OK(t, os.WriteFile(disklog.SegmentPath(dir, 40, ".log"), torn, 0o644))
	_, _ = disklog.Open(dir, config)
	check.Equal(t, len(readFile(t, dir, 40, ".log")), len(torn),
		"20.log is missing, so Open must not even truncate the last segment. The operator needs the files unchanged.",
		"20.log 不见了，这时 Open 连最后一段也不能截断：运维人员需要原封不动的文件来排查。")
}

// expectIndex compares the index file of a segment, with positions counted in batches.
//
// expectIndex 比较某一段的索引文件，其中的位置以批次为单位。
func expectIndex(t *testing.T, dir string, base int64, want, en, zh string) {
	t.Helper()
	data, _ := os.ReadFile(disklog.SegmentPath(dir, base, ".index"))
	var entries []string
	for ; len(data) >= 8; data = data[8:] {
		offset := base + int64(binary.BigEndian.Uint32(data))
		position := float64(binary.BigEndian.Uint32(data[4:])) / float64(batchBytes)
		entries = append(entries, fmt.Sprintf("{%d, %v batches}", offset, position))
	}
	check.Equal(t, entries, want,
		en+" A batch gets an entry, with its last offset and its position, if it starts at least IndexIntervalBytes "+
			"(here 3 batches) after the last indexed position. Otherwise reads are slow or start at the wrong place.",
		zh+"批次的起始位置距上一个索引项不小于 IndexIntervalBytes（这里是 3 个批次）时，记下它的最后一个 offset 和起始位置，"+
			"否则读取会变慢，或从错误的位置开始。")
}

func TestOpenRestoresIndexes(t *testing.T) {
	dir := writeSegments(t, 20, 40)
	check.OK(t, os.WriteFile(disklog.SegmentPath(dir, 20, ".index"), []byte("not an index...."), 0o644))
	log := open(t, dir)
	check.OK(t, log.Close())
	const (
		en = "Open must restore a corrupt or missing index, and Close must write it."
		zh = "Open 应重建损坏或缺失的索引，Close 应把它写出来。"
	)
	expectIndex(t, dir, 20, "[{27, 3 batches} {33, 6 batches} {39, 9 batches}]", en, zh)
	expectIndex(t, dir, 40, "[{47, 3 batches}]", en, zh)
	_ = log.Close() // It may fail, but must return; 可以报错，但必须返回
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

func TestOpenReportsFileErrors(t *testing.T) {
	dir := writeSegments(t, 20, 40)
	block(t, disklog.SegmentPath(dir, 40, ".log"))
	for _, unusable := range []string{dir, filepath.Join(disklog.SegmentPath(dir, 20, ".log"), "below a file")} {
		_, err := disklog.Open(unusable, config)
		check.True(t, err != nil, "Open must fail if it cannot use its files, or the broker starts without its data.",
			"文件不可用时 Open 应当报错，否则 Broker 会在缺数据的情况下启动。", unusable)
		check.True(t, !errors.Is(err, queue.ErrCorruptMessage),
			"Open returns an I/O error as it is. Reported as corruption, it makes the operator discard intact data.",
			"I/O 错误应原样返回。把它报成数据损坏，运维人员可能会丢弃完好的数据。",
			check.Want("the error of the file system / 文件系统的错误"), err)
	}
	expectNoOpenFiles(t, dir)

	dir = writeSegments(t, 40)
	block(t, disklog.SegmentPath(dir, 40, ".index"))
	log, err := disklog.Open(dir, config)
	if err == nil {
		err = log.Close()
	}
	check.True(t, err != nil,
		"Open or Close must report an index that it cannot write, or a failing disk goes unnoticed.",
		"索引写不出来时，Open 或 Close 应当报错，否则没人发现磁盘出了问题。")
}

// describeFiles returns the offsets of the batches in each segment, such as "0.log: 0-1 2-3". It needs no Locate.
//
// describeFiles 不用 Locate，直接读出每一段里各个批次的 offset，例如 "0.log: 0-1 2-3"。
func describeFiles(t *testing.T, dir string) string {
	t.Helper()
	bases, err := disklog.ListSegments(dir)
	check.OK(t, err)
	var segments []string
	for _, base := range bases {
		text := fmt.Sprint(base, ".log:")
		for data := readFile(t, dir, base, ".log"); len(data) > 0; {
			h, err := batch.Verify(data)
			if err != nil {
				text += fmt.Sprintf(" (%d invalid bytes)", len(data))
				break
			}
			text += fmt.Sprint(" ", h.BaseOffset, "-", h.LastOffset)
			data = data[h.Size:]
		}
		segments = append(segments, text)
	}
	return strings.Join(segments, "; ")
}

// expectAppend appends the messages, and compares the result, the LEO and the files of the open log.
//
// expectAppend 追加这些消息，然后在不关闭日志的情况下比较返回值、LEO 和各个文件。
func expectAppend(t *testing.T, log *disklog.Log, dir string, messages []queue.Message, files, en, zh string) {
	t.Helper()
	_, before := log.Offsets()
	first, err := log.Append(messages)
	check.OK(t, err)
	check.Equal(t, first, before,
		"Append must return the LEO from before the call, which is the first offset of the batch. "+
			"Otherwise producers report wrong positions.",
		"Append 应返回调用之前的 LEO，也就是这个批次的第一个 offset，否则生产者拿到的位置是错的。")
	check.Equal(t, describeFiles(t, dir), files, en, zh)
	_, after := log.Offsets()
	check.Equal(t, after, before+int64(len(messages)),
		"Append must advance the LEO by the number of messages, or offsets are reused or skipped.",
		"Append 应让 LEO 增加本次的消息条数，否则 offset 会重复或留下空洞。")
}

func TestAppendExample(t *testing.T) {
	dir := t.TempDir()
	log := open(t, dir)
	defer log.Close()
	files := "0.log:"
	var written []byte
	for offset := int64(0); offset < 20; offset += 2 {
		files += fmt.Sprint(" ", offset, "-", offset+1)
		written = append(written, batch.Encode(offset, pair(offset, 1))...)
		expectAppend(t, log, dir, pair(offset, 1), files,
			"When Append returns, the messages must be one batch at the end of the active segment's file, "+
				"also if it fits exactly. Otherwise kill -9 or the next Append loses them.",
			"Append 返回时，这些消息应已作为一个批次写在活跃段文件的末尾，恰好写满也不滚动，否则 kill -9 或下一次 Append 会让它们丢失。")
	}
	check.True(t, bytes.Equal(readFile(t, dir, 0, ".log"), written),
		"Append must store the messages unchanged, or consumers get wrong data.", "Append 应原样保存消息，否则消费者会读到错误的数据。",
		check.Want("the bytes from batch.Encode / 与 batch.Encode 的结果相同"))
	expectAppend(t, log, dir, nil, files,
		"Without messages, Append must neither write nor roll. An empty batch is invalid.",
		"没有消息时，Append 既不写入也不滚动。空批次是不合法的。")
	expectAppend(t, log, dir, pair(20, 1), files+"; 20.log: 20-21",
		"Append must roll to a segment named after the LEO before it exceeds SegmentBytes, "+
			"or retention has nothing to delete.",
		"写入后会超过 SegmentBytes 时，Append 应先滚动到以 LEO 命名的新段，否则保留策略无段可删。")
	expectIndex(t, dir, 0, "[{7, 3 batches} {13, 6 batches} {19, 9 batches}]",
		"Append must index its batches, and write the index file when it rolls.", "Append 应为批次建索引，并在滚动时写出索引文件。")
}

func TestAppendAfterRestart(t *testing.T) {
	dir := writeSegments(t, 40)
	log := open(t, dir)
	expectAppend(t, log, dir, pair(50, 1), "40.log: 40-41 42-43 44-45 46-47 48-49 50-51",
		"Append must write after the batches that Open has found, or it overwrites acknowledged messages. "+
			"A file that has just been opened is at position 0.",
		"Append 应写在 Open 找到的那些批次之后，否则会覆盖已确认的消息。刚打开的文件，当前位置是 0。")
	check.OK(t, log.Close())
	_, err := log.Append(pair(52, 1))
	check.True(t, err != nil, "After Close, Append must fail, or an acknowledged message is lost.",
		"Close 之后的 Append 应当报错，否则已确认的消息会丢失。")
}

func TestAppendIndexesEachSegment(t *testing.T) {
	dir := writeSegments(t, 40)
	log := open(t, dir)
	fill(t, log, 9, 1)
	check.OK(t, log.Close())
	expectIndex(t, dir, 40, "[{47, 3 batches} {53, 6 batches} {59, 9 batches}]",
		"Append must continue the index that Open has restored.", "Append 应接着 Open 重建的索引往下记。")
	expectIndex(t, dir, 60, "[{67, 3 batches}]",
		"After a roll, the distance counts from position 0 of the new segment.", "滚动之后，距离要从新段的位置 0 算起。")
}

func TestAppendOversizedBatch(t *testing.T) {
	dir := t.TempDir()
	log := open(t, dir)
	defer log.Close()
	large := []queue.Message{{Value: make([]byte, config.SegmentBytes)}}
	const (
		en = "Append rolls if the active segment is not empty and the batch would make it exceed SegmentBytes. " +
			"Otherwise segments outgrow their limit, or stay empty."
		zh = "活跃段非空，且写入后会超过 SegmentBytes 时，Append 才滚动，否则段会超出上限，或者留下空段。"
	)
	expectAppend(t, log, dir, large, "0.log: 0-0", en, zh)
	expectAppend(t, log, dir, pair(1, 1), "0.log: 0-0; 1.log: 1-2", en, zh)
	expectAppend(t, log, dir, large, "0.log: 0-0; 1.log: 1-2; 3.log: 3-3", en, zh)
}

func TestAppendReportsFailedRoll(t *testing.T) {
	dir := writeSegments(t, 0)
	log := open(t, dir)
	defer log.Close()
	files := describeFiles(t, dir)
	unblock := block(t, disklog.SegmentPath(dir, 20, ".log"))
	_, err := log.Append(pair(20, 1))
	check.True(t, err != nil, "Append must fail if the segment cannot roll, or a full disk goes unnoticed.",
		"日志段滚动失败时 Append 应当报错，否则没人发现磁盘出了问题。")
	unblock()
	expectAppend(t, log, dir, pair(20, 1), files+"; 20.log: 20-21",
		"A failed Append must store nothing and leave the log usable, or a retry fails or duplicates messages.",
		"失败的 Append 应当什么也不存，日志之后仍然可用，否则重试会失败或产生重复消息。")
}

// Any call up to the roll or Close may report the error, depending on when you create the index file.
//
// 滚动或 Close 之前的任何一次调用都可以报告这个错误，取决于你何时创建索引文件。
func TestAppendReportsIndexErrors(t *testing.T) {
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

func TestAppendIsSafeForConcurrentUse(t *testing.T) {
	const (
		en = "Concurrent appends interfered with each other, so acknowledged messages are lost. " +
			"Hold the write lock from reading the LEO until the state is updated."
		zh = "并发的追加相互干扰，已确认的消息会丢失。从读取 LEO 到更新完状态，都要持有写锁。"
	)
	dir := t.TempDir()
	log, err := disklog.Open(dir, disklog.DefaultConfig())
	check.OK(t, err)
	defer log.Close()
	byWorker := make([][]int64, 4)
	check.Is(t, check.Overlap(len(byWorker), func(worker int) error {
		first, err := log.Append(pair(0, 1))
		byWorker[worker] = append(byWorker[worker], first)
		return err
	}), nil, en, zh)
	firsts := slices.Sorted(slices.Values(slices.Concat(byWorker...)))
	for i, first := range firsts {
		check.Equal(t, first, 2*i, en, zh)
	}
	check.OK(t, log.Close())
	reopened, err := disklog.Open(dir, disklog.DefaultConfig())
	check.Is(t, err, nil, en, zh)
	defer reopened.Close()
	check.Equal(t, fmt.Sprint(reopened.Offsets()), fmt.Sprint(0, 2*len(firsts)), en, zh)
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

func TestLogLocateFillsLimit(t *testing.T) {
	log := open(t, closedLog(t))
	defer log.Close()
	region, err := log.Locate(0, 3*batchBytes)
	check.OK(t, err)
	defer region.Close()
	check.Equal(t, region.Size, 3*batchBytes, "A batch that ends exactly at maxBytes fits. Omitting it costs a fetch.",
		"恰好在 maxBytes 处结束的批次是放得下的，漏掉它会多一次拉取。")
}

func TestLogLocateAtBothEnds(t *testing.T) {
	log := open(t, writeSegments(t, 20, 40))
	defer log.Close()
	_, err := log.Locate(19, 1<<20)
	check.Is(t, err, queue.ErrOffsetOutOfRange,
		"This log starts at 20. Without the error, a consumer does not learn that it has missed messages.",
		"这份日志从 20 开始。不报这个错，消费者就不知道自己错过了消息。")
	region, err := log.Locate(50, 1<<20)
	check.Equal(t, []any{region, err}, []any{disklog.Region{}, nil},
		"At the LEO, Locate returns Region{} and opens no file. Otherwise each idle fetch leaks a descriptor.",
		"在 LEO 处，Locate 应返回 Region{}，不打开文件，否则每次空的拉取都会泄漏一个文件描述符。")
}

// cutLog returns an open log whose active segment, 40.log, has since lost all but its first batch.
//
// cutLog 返回一份已打开的日志，它的活跃段 40.log 在打开之后被截得只剩第一个批次。
func cutLog(t *testing.T) *disklog.Log {
	dir := closedLog(t)
	log := open(t, dir)
	check.OK(t, os.Truncate(disklog.SegmentPath(dir, 40, ".log"), batchBytes+1))
	return log
}

func TestLogLocateReportsReadError(t *testing.T) {
	log := cutLog(t)
	defer log.Close()
	for _, offset := range []int64{40, 44} {
		check.Arguments(t, "offset=%d", offset)
		region, err := log.Locate(offset, 1<<20)
		region.Close()
		check.True(t, err != nil || region.Size > 0,
			"A failed read must not look like the end of the log, or the consumer waits forever.",
			"读取失败不能表现得像是读到了末尾，否则消费者会永远等下去。",
			check.Want("an error or some data / 返回错误或数据"))
	}
}

func TestRecoveryTruncatesTornWrite(t *testing.T) {
	for name, tail := range tornTails() {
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
			fill(t, log, 10, 1)
			expectRange(t, log, 0, 70,
				"Appends must continue after the last valid batch, or new messages are unreadable.",
				"恢复后应从最后一个有效批次之后继续写，否则新消息会读不出来。")
		})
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
	expectRange(t, log, 0, 90,
		"Without limits, nothing may be deleted, or consumers lose messages that were to be kept.",
		"没有限制时不能删除任何数据，否则本应保留的消息会丢失。")
	check.OK(t, log.DeleteOldSegments(now, disklog.Retention{MaxAge: time.Hour}))
	expectRange(t, log, 20, 90,
		"Deletion must stop at the first segment whose largest timestamp has not expired, or messages are lost "+
			"before their time. Open (task 2) must restore that timestamp, which need not be in the last batch.",
		"遇到第一个最大时间戳还没过期的段，删除就应停止，否则消息还没过期就丢了。"+
			"Open（任务 2）要恢复这个时间戳，它不一定在最后一个批次里。")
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
	for _, base := range []int64{0, 60} {
		_, err := os.Stat(disklog.SegmentPath(dir, base, ".index"))
		check.Is(t, err, fs.ErrNotExist, "The index must be deleted with its segment, or such files pile up.",
			"索引应随日志段一起删除，否则会越积越多。")
	}
}

func TestRetentionAppliesEitherLimit(t *testing.T) {
	now := time.UnixMilli(1).Add(time.Hour)
	for _, retention := range []disklog.Retention{
		{MaxAge: time.Minute, MaxBytes: 1 << 20},
		{MaxAge: 2 * time.Hour, MaxBytes: 1},
	} {
		check.Arguments(t, "retention=%+v, messages of age 1h", retention)
		dir := writeSegments(t, 20, 40)
		log := open(t, dir)
		_ = os.Remove(disklog.SegmentPath(dir, 20, ".index")) // Open may not have created it; Open 不一定创建了它
		check.Is(t, log.DeleteOldSegments(now, retention), nil,
			"A segment's index file may not exist. If that is an error, the disk fills up.",
			"日志段的索引文件可能不存在。把这当成错误的话，磁盘会被写满。")
		expectRange(t, log, 40, 50, "With both limits set, either one deletes a segment. Otherwise the disk fills up.",
			"同时设置了两个限制时，满足其中一个就要删除，否则磁盘会被写满。")
		check.OK(t, log.Close())
	}
}

func TestRetentionKeepsLargeActiveBatch(t *testing.T) {
	dir := t.TempDir()
	log := open(t, dir)
	defer log.Close()
	_, err := log.Append([]queue.Message{{Value: make([]byte, 2*config.SegmentBytes), Timestamp: 1}})
	check.OK(t, err)
	check.OK(t, log.DeleteOldSegments(time.Now(), disklog.Retention{MaxAge: time.Hour}))
	bases, _ := disklog.ListSegments(dir)
	check.Equal(t, bases, "[0]",
		"The active segment's file was deleted, so offsets would restart at 0. DeleteOldSegments must keep it, "+
			"and Append (task 3) must not roll an empty segment, which lists one file as two segments.",
		"活跃段的文件被删掉了，重启后 offset 会从 0 重新开始。DeleteOldSegments 要保留它；"+
			"Append（任务 3）也不能滚动空的段，否则同一个文件会被记成两段。")
}

func TestRetentionIsSafeForConcurrentUse(t *testing.T) {
	log := open(t, t.TempDir())
	defer log.Close()
	err := check.Overlap(4, func(int) error {
		if _, err := log.Append([]queue.Message{{Value: make([]byte, config.SegmentBytes)}}); err != nil {
			return err
		}
		start, _ := log.Offsets()
		if _, err := log.Read(start, 100); err != nil && !errors.Is(err, queue.ErrOffsetOutOfRange) {
			return err
		}
		return log.DeleteOldSegments(time.Now(), disklog.Retention{MaxBytes: 1})
	})
	check.Is(t, err, nil,
		"Retention runs while clients read and write. A race makes their requests fail. Do all methods take the lock?",
		"保留策略运行时，客户端仍在读写。竞态会让它们的请求失败。每个方法都加锁了吗？")
}

// expectReported checks the result of a call that had to delete the blocked segment at base.
//
// expectReported 检查一次调用的结果：它本该删除 base 那一段，但那个文件删不掉。
func expectReported(t *testing.T, dir string, base int64, err error) {
	t.Helper()
	_, statErr := os.Stat(disklog.SegmentPath(dir, base, ".log"))
	check.True(t, err != nil || statErr != nil,
		"A segment that cannot be deleted is an error, because its messages return after a restart.",
		"删不掉的段应当报错，因为它的消息在重启后又会出现。",
		check.Want("an error, or a deleted segment / 返回错误，或该段已删除"))
}

func TestRetentionReportsFailedDeletion(t *testing.T) {
	dir := closedLog(t)
	log := open(t, dir)
	defer log.Close()
	block(t, disklog.SegmentPath(dir, 0, ".log"))
	expectReported(t, dir, 0, log.DeleteOldSegments(time.Now(), disklog.Retention{MaxBytes: 15 * batchBytes}))
}

func TestTruncate(t *testing.T) {
	for offset, end := range map[int64]int64{99: 50, 50: 50, 45: 44, 40: 40, 23: 22, 0: 0} {
		check.Arguments(t, "offset=%d", offset)
		dir := closedLog(t)
		log := open(t, dir)
		check.OK(t, log.Truncate(offset))
		expectRange(
			t, log, 0, end,
			"Truncate removes the whole batch that contains the offset, and all later ones. "+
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

func TestTruncateLeavesOnlyEarlierFiles(t *testing.T) {
	dir := closedLog(t)
	log := open(t, dir)
	defer log.Close()
	check.OK(t, log.Truncate(20))
	bases, _ := disklog.ListSegments(dir)
	check.Equal(t, bases, "[0 20]",
		"The segment that contains the offset stays as the active one, even if it is empty. "+
			"If it is the only one, a restart would otherwise reuse offsets from 0.",
		"offset 所在的段即使被截空，也要留下来作为活跃段。否则当它是唯一的一段时，重启后 offset 会从 0 重新开始。")
	_, err := os.Stat(disklog.SegmentPath(dir, 40, ".index"))
	check.Is(t, err, fs.ErrNotExist, "The index must be deleted with its segment, or such files pile up.",
		"索引应随日志段一起删除，否则会越积越多。")
}

func TestTruncateDeletesNewestFirst(t *testing.T) {
	dir := closedLog(t)
	log := open(t, dir)
	defer log.Close()
	intact := readFile(t, dir, 0, ".log")
	block(t, disklog.SegmentPath(dir, 40, ".log"))
	if log.Truncate(10) == nil {
		return // Its way of deleting removes a directory too; 这种删除方式连目录也能删掉
	}
	_, err := os.Stat(disklog.SegmentPath(dir, 20, ".log"))
	check.True(t, err == nil && bytes.Equal(readFile(t, dir, 0, ".log"), intact),
		"Truncate deletes the newest segment first, and stops if that fails. "+
			"In another order, a failure or a crash leaves a gap, and the next Open fails.",
		"Truncate 应先删最新的段，删不掉就停下。换一种顺序，中途出错或崩溃就会留下空洞，下一次 Open 会失败。",
		check.Want("0.log and 20.log unchanged / 0.log 和 20.log 保持不变"), err)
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

func TestTruncateRestoresLargestTimestamp(t *testing.T) {
	log := open(t, t.TempDir())
	defer log.Close()
	now := time.Now()
	fill(t, log, 1, 1)
	fill(t, log, 1, now.UnixMilli())
	check.OK(t, log.Truncate(2))
	fill(t, log, 10, 1)
	check.OK(t, log.DeleteOldSegments(now, disklog.Retention{MaxAge: time.Hour}))
	expectRange(t, log, 20, 22,
		"After Truncate, a segment's largest timestamp must be that of its remaining batches, or it expires too late.",
		"Truncate 之后，段的最大时间戳应按剩下的批次重新计算，否则它会迟迟不过期。")
}

func TestTruncateReportsFileErrors(t *testing.T) {
	log := cutLog(t)
	defer log.Close()
	err := log.Truncate(44)
	_, end := log.Offsets()
	check.True(t, err != nil || end == 44,
		"Truncate must report a header that it cannot read, or a follower keeps wrong messages.",
		"读不了批次头时 Truncate 应当报错，否则 Follower 的日志是错的。",
		check.Want("an error, or log end offset 44 / 返回错误，或 LEO 为 44"), end)

	dir := closedLog(t)
	blocked := open(t, dir)
	defer blocked.Close()
	block(t, disklog.SegmentPath(dir, 40, ".log"))
	expectReported(t, dir, 40, blocked.Truncate(30))
}

func TestTruncateIsSafeForConcurrentUse(t *testing.T) {
	log := open(t, t.TempDir())
	defer log.Close()
	err := check.Overlap(4, func(int) error {
		_, err := log.Append(pair(0, 1))
		return errors.Join(err, log.Truncate(0))
	})
	const (
		en = "Concurrent calls interfered with each other, which corrupts the log. Truncate needs the write lock."
		zh = "并发的调用相互干扰，日志会损坏。Truncate 要持有写锁。"
	)
	check.Is(t, err, nil, en, zh)
	expectRange(t, log, 0, 0, en, zh)
}
