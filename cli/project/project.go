// Package project ties a development broker to a directory, so that the commands in that directory
// and below can find, use and stop it.
//
// The state is in the file minikafka-data/dev.json. Its content says how to connect, and locks on
// its bytes say whether that is still true. The system releases a lock when its process ends, and no
// copy of the file has one, so nothing is stale after a kill, a reboot or a copy. No process ID is
// stored, and no signal is sent: a broker stops itself when it sees the lock of a stop request.
//
// On Unix, a process does not see its own locks, and loses them when it closes any descriptor of the
// file. A process that holds a File must therefore use only that.
package project

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"minikafka/internal/lib/clock"
)

// DataDir is the default data directory. The directory that contains it is the project.
const DataDir = "minikafka-data"

// pollInterval is the pause of a command that waits for a lock to change.
const pollInterval = 5 * time.Millisecond

// ErrUntrusted means that a data directory, or the file in it, belongs to another user.
var ErrUntrusted = errors.New("it belongs to another user")

// State is the phase of a project's broker.
type State int

// The states. Only in Ready does the Info describe a running broker.
const (
	Stopped  State = iota
	Changing       // The broker is starting or stopping.
	Ready
)

// Addresses tells an application how to connect. Its JSON names are those of a fixture's ready line.
type Addresses struct {
	BootstrapServers  string   `json:"bootstrapServers"`
	ControlURL        string   `json:"controlUrl,omitempty"`
	ConsoleURL        string   `json:"consoleUrl,omitempty"`
	SchemaRegistryURL string   `json:"schemaRegistryUrl,omitempty"`
	Security          Security `json:"security"`
}

// Security holds a client's TLS and SASL settings. A field is empty if it does not apply or is unknown.
type Security struct {
	Protocol      string `json:"protocol"`
	CAFile        string `json:"caFile,omitempty"`
	SASLMechanism string `json:"saslMechanism,omitempty"`
	Username      string `json:"username,omitempty"`
	Password      string `json:"password,omitempty"`
}

// Info is the content of the file. It describes the latest start that has succeeded.
type Info struct {
	Addresses
	// KafkaPorts lists the ports of the nodes' listeners.
	KafkaPorts []int `json:"kafkaPorts"`
	// ChosenPorts maps a default port to the one that a detached broker uses for it.
	ChosenPorts map[int]int `json:"chosenPorts,omitempty"`
	// Flags maps the name of each flag of the start to a digest of its values.
	Flags map[string]string `json:"flags,omitempty"`
	// Notes holds sentences for the user who has started the broker.
	Notes []string `json:"notes,omitempty"`
}

// Broker is a project's broker at one moment.
type Broker struct {
	Dir   string // The project.
	State State
	Info
}

// Find returns the broker of the nearest project at or above dir, or nil if there is none. It returns
// ErrUntrusted if that project is another user's.
func Find(dir string) (*Broker, error) {
	dir, err := realPath(dir)
	if err != nil {
		return nil, nil //nolint:nilerr,nilnil // No project contains a directory that does not exist.
	}
	for {
		if b, err := read(dir); !errors.Is(err, fs.ErrNotExist) {
			return b, err
		}
		if dir == filepath.Dir(dir) {
			return nil, nil //nolint:nilnil // See above.
		}
		dir = filepath.Dir(dir)
	}
}

// Await is like Find, but waits until the broker is not Changing, or ctx is done.
func Await(ctx context.Context, dir string) (*Broker, error) {
	for {
		b, err := Find(dir)
		if b == nil || b.State != Changing || !pause(ctx) {
			return b, err
		}
	}
}

func pause(ctx context.Context) bool { return clock.Sleep(ctx, clock.Real(), pollInterval) }

func read(dir string) (*Broker, error) {
	f, err := open(dir, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Read(), nil
}

// Serves reports whether a node of the project's broker listens on port now. Another program may have
// the port of a node that has been stopped, even while the broker's process runs.
func (b *Broker) Serves(port int) bool {
	f, err := open(b.Dir, os.O_RDONLY)
	if err != nil {
		return false
	}
	defer f.Close()
	return f.isHeld(portLock(port))
}

// Stop asks the broker to shut down, and waits until it has, or ctx is done. A request that has not
// been seen by then has no later effect.
func (b *Broker) Stop(ctx context.Context) error {
	f, err := open(b.Dir, os.O_RDWR)
	if err != nil {
		return err
	}
	defer f.Close()
	for isRequested := false; ; {
		pid, isRunning := lockHolder(f.file, runningLock)
		if !isRunning {
			return nil
		}
		if !isRequested { // A concurrent request may hold the lock, and then end.
			if isRequested, err = f.tryLock(stopLock); err != nil {
				return err
			}
		}
		if pause(ctx) {
			continue
		}
		if pid > 0 {
			return fmt.Errorf("process %d is still running", pid)
		}
		return errors.New("its process is still running")
	}
}
