package perf

import (
	"io"

	"minikafka/course/disklog"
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
