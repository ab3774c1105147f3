package perf

import (
	"bytes"
	"encoding/binary"
	"io"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/disklog"
)

// fileResponse is a Fetch response frame whose records are still in their files.
//
// fileResponse 是一帧 Fetch 响应，其中的消息还留在文件里。
type fileResponse struct {
	kmsg.FetchResponse // only satisfies kmsg.Response; 只为实现 kmsg.Response

	buffers *BufferPool
	buffer  *bytes.Buffer // the frame without the records; 帧中除消息以外的部分
	regions []insertion
}

// insertion is a region that belongs before byte at of the buffer.
//
// insertion 表示 region 应插在缓冲区的第 at 字节之前。
type insertion struct {
	at     int
	region disklog.Region
}

// Stream implements wire.Streamer.
//
// Stream 实现 wire.Streamer。
func (r *fileResponse) Stream(correlationID int32) io.WriterTo {
	binary.BigEndian.PutUint32(r.buffer.Bytes()[4:], uint32(correlationID))
	return r
}

// WriteTo writes the frame and releases the buffer and the files.
//
// WriteTo 写出这一帧，然后释放缓冲区和文件。
func (r *fileResponse) WriteTo(w io.Writer) (int64, error) {
	defer r.buffers.Put(r.buffer)
	frame := r.buffer.Bytes()
	size := int64(len(frame))
	for _, in := range r.regions {
		defer in.region.Close()
		size += in.region.Size
	}
	binary.BigEndian.PutUint32(frame, uint32(size-4))
	written := 0
	for _, in := range r.regions {
		if _, err := w.Write(frame[written:in.at]); err != nil {
			return 0, err
		}
		if err := SendRegion(w, in.region); err != nil {
			return 0, err
		}
		written = in.at
	}
	_, err := w.Write(frame[written:])
	return size, err
}
