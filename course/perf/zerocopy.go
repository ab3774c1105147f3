package perf

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/api"
	"minikafka/course/disklog"
	"minikafka/course/queue"
	"minikafka/course/wire"
)

// SendRegion writes exactly the bytes of a non-empty region to w, in a way that lets a *net.TCPConn
// use sendfile. It returns an error if the file is too short. It does not close the region.
//
// SendRegion 把非空的 region 原样写入 w，写法要能让 *net.TCPConn 用上 sendfile。文件不够长时返回错误。不要关闭 region。
//
//course:task
func SendRegion(w io.Writer, region disklog.Region) error {
	if _, err := region.File.Seek(region.Position, io.SeekStart); err != nil {
		return err
	}
	// TCPConn.ReadFrom recognizes an *os.File inside an *io.LimitedReader, which CopyN creates.
	// CopyN 会把文件包进 *io.LimitedReader，而 TCPConn.ReadFrom 认得这种组合。
	_, err := io.CopyN(w, region.File, region.Size)
	return err
}

// RegisterZeroCopyFetch replaces the Fetch handler of a broker from disklog.OpenBroker with one that
// never decodes a batch. It encodes its response by hand, so it offers only version 4.
//
// RegisterZeroCopyFetch 为 disklog.OpenBroker 创建的 Broker 换上不解码批次的 Fetch。响应是手工编码的，只支持 v4。
func RegisterZeroCopyFetch(router *wire.Router, broker *queue.Broker) {
	buffers := &BufferPool{}
	wire.Handle(router, 4, 4, func(ctx context.Context, req *kmsg.FetchRequest) (kmsg.Response, error) {
		waiting, cancel := context.WithTimeout(ctx, time.Duration(req.MaxWaitMillis)*time.Millisecond)
		defer cancel()
		for {
			changed := broker.Changed()
			resp := &fileResponse{buffer: buffers.Get(), buffers: buffers}
			if resp.locate(broker, req) || waiting.Err() != nil {
				return resp, nil
			}
			buffers.Put(resp.buffer)
			select {
			case <-changed:
			case <-waiting.Done():
			}
		}
	})
}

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

// locate encodes the response and reports whether it has records or an error.
//
// locate 编码响应，并返回其中是否有消息或错误。
func (r *fileResponse) locate(broker *queue.Broker, req *kmsg.FetchRequest) (ready bool) {
	remaining := max(1, min(int64(req.MaxBytes), api.MaxFetchBytes))
	// The frame size and correlation ID are filled in later. The third field is the throttle time.
	// 帧长度和 correlation ID 稍后再填。第三个字段是限流时间。
	r.put(int32(0), int32(0), int32(0), int32(len(req.Topics)))
	for _, topic := range req.Topics {
		r.put(int16(len(topic.Topic)), []byte(topic.Topic), int32(len(topic.Partitions)))
		for _, p := range topic.Partitions {
			var region disklog.Region
			var end int64
			log, err := broker.Log(queue.TopicPartition{Topic: topic.Topic, Partition: p.Partition})
			if err == nil {
				if remaining > 0 {
					region, err = log.(*disklog.Log).Locate(p.FetchOffset, min(remaining, int64(p.PartitionMaxBytes)))
				}
				_, end = log.Offsets()
			}
			// The high watermark and last stable offset, no aborted transactions, the records' size.
			// 错误码之后依次是：高水位、LSO、已中止的事务数（0）、消息的字节数。
			r.put(p.Partition, queue.Code(err), end, end, int32(0), int32(region.Size))
			if err == nil && region.Size > 0 {
				r.regions = append(r.regions, insertion{at: r.buffer.Len(), region: region})
				remaining -= region.Size
			}
			ready = ready || err != nil || region.Size > 0
		}
	}
	return ready
}

func (r *fileResponse) put(fields ...any) {
	for _, field := range fields {
		_ = binary.Write(r.buffer, binary.BigEndian, field) // A bytes.Buffer does not fail; 写 bytes.Buffer 不会失败
	}
}
