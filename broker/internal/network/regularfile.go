package network

import (
	"fmt"
	"io"
	"os"
	"syscall"

	"minikafka/internal/lib/certs"
)

// readRegularFile reads a keystore, truststore or key set. Clients can choose the path with a
// dynamic config, so it rejects devices, FIFOs and large files, which could block forever or
// exhaust memory.
func readRegularFile(name string) ([]byte, error) {
	check := func(info os.FileInfo, err error) error {
		switch {
		case err != nil:
			return err
		case !info.Mode().IsRegular():
			return fmt.Errorf("%s is not a regular file", name)
		case info.Size() == 0: // Includes endless files in /proc.
			return fmt.Errorf("%s is empty", name)
		case info.Size() > certs.MaxFileBytes:
			return fmt.Errorf("%s is larger than %d bytes", name, certs.MaxFileBytes)
		}
		return nil
	}
	// Opening a device can have side effects, so check the path first and the descriptor again.
	if err := check(os.Stat(name)); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	if err := check(f.Stat()); err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(f, certs.MaxFileBytes))
}
