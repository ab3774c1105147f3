package perf

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"

	"github.com/klauspost/compress/zstd"

	"minikafka/course/batch"
	"minikafka/course/queue"
)

// MaxDecompressedBytes limits the uncompressed records of a batch.
//
// MaxDecompressedBytes 是一个批次解压后的大小上限。
const MaxDecompressedBytes = 2 << 20

// zstdEncoder is expensive to create, and its EncodeAll method is safe for concurrent use.
//
// zstdEncoder 的创建开销很大，而它的 EncodeAll 可以并发调用。
//
//course:solution
var zstdEncoder, _ = zstd.NewWriter(nil)

// Compress compresses data with batch.Gzip or batch.Zstd (github.com/klauspost/compress/zstd).
// Other codecs are ErrUnsupportedCompression.
//
// Compress 用 batch.Gzip 或 batch.Zstd（github.com/klauspost/compress/zstd）压缩 data；
// 其他算法返回 queue.ErrUnsupportedCompression。
//
//course:task
func Compress(codec batch.Codec, data []byte) ([]byte, error) {
	switch codec {
	case batch.Gzip:
		var out bytes.Buffer
		w := gzip.NewWriter(&out)
		_, err := w.Write(data)
		err = errors.Join(err, w.Close())
		return out.Bytes(), err
	case batch.Zstd:
		return zstdEncoder.EncodeAll(data, nil), nil
	default:
		return nil, queue.ErrUnsupportedCompression
	}
}

// Decompress reverses Compress. Invalid data is ErrCorruptMessage. A result larger than
// MaxDecompressedBytes is ErrMessageTooLarge, which it detects without decompressing everything.
//
// Decompress 是 Compress 的逆操作。数据不合法时返回 queue.ErrCorruptMessage；结果超过 MaxDecompressedBytes 时
// 返回 queue.ErrMessageTooLarge，而且不能等全部解压完才发现。
//
//course:task
func Decompress(codec batch.Codec, data []byte) ([]byte, error) {
	var r io.Reader
	switch codec {
	case batch.Gzip:
		decoder, err := gzip.NewReader(bytes.NewReader(data))
		if err != nil {
			return nil, queue.ErrCorruptMessage
		}
		r = decoder
	case batch.Zstd:
		decoder, err := zstd.NewReader(bytes.NewReader(data),
			zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(8<<20))
		if err != nil {
			return nil, queue.ErrCorruptMessage
		}
		defer decoder.Close()
		r = decoder
	default:
		return nil, queue.ErrUnsupportedCompression
	}
	out, err := io.ReadAll(io.LimitReader(r, MaxDecompressedBytes+1))
	if err != nil {
		return nil, queue.ErrCorruptMessage
	}
	if len(out) > MaxDecompressedBytes {
		return nil, queue.ErrMessageTooLarge
	}
	return out, nil
}
