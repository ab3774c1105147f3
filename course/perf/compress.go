package perf

import (
	"bytes"
	"compress/gzip"
	"errors"

	"github.com/klauspost/compress/zstd"

	"minikafka/course/batch"
	"minikafka/course/queue"
)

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
