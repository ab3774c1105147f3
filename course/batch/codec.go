package batch

import (
	"bytes"
	"compress/gzip"
	"io"

	"github.com/klauspost/compress/snappy/xerial"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"minikafka/course/queue"
)

// MaxDecompressedBytes limits the uncompressed records of a batch, so that it can be fetched.
//
// MaxDecompressedBytes 是一个批次解压后的大小上限，保证它能被拉取。
const MaxDecompressedBytes = 2 << 20

// Decompress is the default Decompressor. Invalid data is ErrCorruptMessage. A result larger than
// MaxDecompressedBytes is ErrMessageTooLarge; reading it all would let a small request exhaust the memory.
//
// Decompress 是默认的 Decompressor。数据不合法时返回 queue.ErrCorruptMessage；结果超过 MaxDecompressedBytes 时
// 返回 queue.ErrMessageTooLarge。不能全部解压完再检查，否则很小的请求就能耗尽内存（解压炸弹）。
func Decompress(codec Codec, data []byte) (out []byte, err error) {
	var r io.Reader = bytes.NewReader(data)
	switch codec {
	case Gzip:
		r, err = gzip.NewReader(r)
	case Snappy:
		const maxRatio = 22 // Three bytes of Snappy yield at most 64; Snappy 的 3 个字节最多还原出 64 个
		out, err = xerial.DecodeCapped(make([]byte, 0, maxRatio*len(data)), data)
		r = bytes.NewReader(out)
	case LZ4:
		r = lz4.NewReader(r)
	case Zstd:
		// With a concurrency of 1, the decoder starts no goroutines and need not be closed.
		// 并发度为 1 时，解码器不启动 goroutine，也就不必关闭。
		r, err = zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(8<<20))
	default:
		return nil, queue.ErrUnsupportedCompression
	}
	if err == nil {
		out, err = io.ReadAll(io.LimitReader(r, MaxDecompressedBytes+1))
	}
	if err != nil {
		return nil, queue.ErrCorruptMessage
	}
	if len(out) > MaxDecompressedBytes {
		return nil, queue.ErrMessageTooLarge
	}
	return out, nil
}
