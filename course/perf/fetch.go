package perf

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/api"
	"minikafka/course/batch"
	"minikafka/course/disklog"
	"minikafka/course/queue"
	"minikafka/course/wire"
)

// RegisterFetch replaces the Fetch handler of a broker whose logs are on disk with one that
// never decodes a batch.
//
// RegisterFetch 为日志在磁盘上的 Broker 换上不解码批次的 Fetch。
func RegisterFetch(router *wire.Router, broker api.Partitions) {
	buffers := &BufferPool{}
	wire.Handle(router, 4, 10, func(ctx context.Context, req *kmsg.FetchRequest) (kmsg.Response, error) {
		waiting, cancel := context.WithTimeout(ctx, time.Duration(req.MaxWaitMillis)*time.Millisecond)
		defer cancel()
		for {
			changed := broker.Changed()
			resp := &regionResponse{buffers: buffers}
			if resp.locate(broker, req) || waiting.Err() != nil {
				return resp, nil
			}
			select {
			case <-changed:
			case <-waiting.Done():
			}
		}
	})
}

// regionResponse is a Fetch response frame whose records are still in their files.
//
// regionResponse 是一帧 Fetch 响应，其中的消息还留在文件里。
type regionResponse struct {
	kmsg.FetchResponse // without the records; 不含消息

	buffers *BufferPool
	buffer  *bytes.Buffer // the frame without the records; 帧中除消息以外的部分
	regions []placedRegion
}

// placedRegion is a region that belongs before byte at of the buffer.
//
// placedRegion 表示 region 应插在缓冲区的第 at 字节之前。
type placedRegion struct {
	at     int
	region disklog.Region
}

// Stream implements wire.Streamer.
//
// Stream 实现 wire.Streamer。
func (r *regionResponse) Stream(correlationID int32) io.WriterTo {
	r.buffer = r.buffers.Get()
	// WriteTo fills in the first four bytes, the size.
	// 开头 4 个字节是帧长度，由 WriteTo 填写。
	header := binary.BigEndian.AppendUint64(r.buffer.AvailableBuffer(), uint64(uint32(correlationID)))
	r.buffer.Write(r.AppendTo(header))
	return r
}

// WriteTo writes the frame and releases the buffer and the files.
//
// WriteTo 写出这一帧，然后释放缓冲区和文件。
func (r *regionResponse) WriteTo(w io.Writer) (int64, error) {
	defer r.buffers.Put(r.buffer)
	frame := r.buffer.Bytes()
	size := int64(len(frame))
	for _, in := range r.regions {
		defer in.region.Close()
		size += in.region.Size
		binary.BigEndian.PutUint32(frame[in.at-4:], uint32(in.region.Size))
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

// locate builds the response and reports whether it has records or an error.
//
// locate 构造响应，并返回其中是否有消息或错误。
func (r *regionResponse) locate(broker api.Partitions, req *kmsg.FetchRequest) (ready bool) {
	remaining := max(1, min(int64(req.MaxBytes), api.MaxFetchBytes))
	r.Version = req.Version
	for i, topic := range req.Topics {
		r.Topics = append(r.Topics, kmsg.FetchResponseTopic{Topic: topic.Topic})
		for _, p := range topic.Partitions {
			var region disklog.Region
			tp := queue.TopicPartition{Topic: topic.Topic, Partition: p.Partition}
			start, end, err := broker.Offsets(tp)
			if err == nil && remaining > 0 {
				region, err = locateBelow(broker, tp, p.FetchOffset, end, min(remaining, int64(p.PartitionMaxBytes)))
			}
			r.Topics[i].Partitions = append(r.Topics[i].Partitions, kmsg.FetchResponseTopicPartition{
				Partition: p.Partition, ErrorCode: queue.Code(err), RecordBatches: []byte{},
				LogStartOffset: start, HighWatermark: end, LastStableOffset: end,
			})
			if region.Size > 0 {
				// The records are a partition's last field, so they belong at the end of the frame so far.
				// 消息是每个分区的最后一个字段，所以它们的位置就是帧目前的末尾。
				r.regions = append(r.regions, placedRegion{at: 8 + len(r.AppendTo(nil)), region: region})
				remaining -= region.Size
			}
			ready = ready || err != nil || region.Size > 0
		}
	}
	return ready
}

// locateBelow omits the batches from the high watermark on, which a replicated log can have.
//
// locateBelow 会去掉高水位及之后的批次，有副本的日志里可能有这样的批次。
func locateBelow(
	broker api.Partitions, tp queue.TopicPartition, offset, highWatermark, maxBytes int64,
) (disklog.Region, error) {
	log, err := broker.Log(tp)
	if err != nil {
		return disklog.Region{}, err
	}
	region, err := log.(*disklog.Log).Locate(offset, maxBytes)
	var size int64
	for header := make([]byte, batch.HeaderBytes); err == nil && size < region.Size; {
		var h batch.Header
		if _, err = region.File.ReadAt(header, region.Position+size); err == nil {
			h, err = batch.ParseHeader(header)
		}
		if h.LastOffset >= highWatermark {
			break
		}
		size += h.Size
	}
	if err != nil || size == 0 {
		region.Close()
		return disklog.Region{}, err
	}
	region.Size = size
	return region, nil
}
