package chaos

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"
)

// jumpClock shifts the system clock of the node's process by whole seconds, as settimeofday would shift
// the host's. Its monotonic clock and the modification times of its files are not affected.
//
// Time namespaces do not cover CLOCK_REALTIME, and libfaketime needs libc. The Go runtime reads the time
// through a pointer to the vDSO's clock_gettime, so jumpClock redirects that pointer to a wrapper. The
// wrapper goes into the padding of the vDSO, of which the write makes a private copy.
func (x *node) jumpClock(d time.Duration) (undo func() error, err error) {
	if runtime.GOARCH != "amd64" {
		return nil, fmt.Errorf("clock jumps need amd64, not %s", runtime.GOARCH)
	}
	process := processMemory(x.Pid())
	vdso, data, err := process.readRegions()
	if err != nil {
		return nil, err
	}
	original, err := vdso.findSymbol("__vdso_clock_gettime")
	if err != nil {
		return nil, err
	}
	pointer, err := data.findUnique(encodeUint64(original))
	if err != nil {
		return nil, fmt.Errorf("failed to find the pointer to clock_gettime: %w", err)
	}
	code := clockGettimeWrapper(original, int64(d/time.Second))
	position := len(vdso.content) - len(code)
	if position < vdso.elfSize() {
		return nil, errors.New("the vDSO has no padding for a wrapper of clock_gettime")
	}
	wrapper := vdso.start + uint64(position)
	if err := process.write(wrapper, code); err != nil {
		return nil, err
	}
	undo = func() error { return process.write(pointer, encodeUint64(original)) }
	return undo, process.write(pointer, encodeUint64(wrapper))
}

// clockGettimeWrapper returns amd64 code that calls the clock_gettime at the given address and adds
// seconds to CLOCK_REALTIME.
func clockGettimeWrapper(original uint64, seconds int64) []byte {
	return slices.Concat(
		[]byte{0x57, 0x56, 0x57},                   // push rdi; push rsi; push rdi (for alignment)
		[]byte{0x48, 0xb8}, encodeUint64(original), // mov rax, original
		[]byte{0xff, 0xd0},                                // call rax
		[]byte{0x5f, 0x5e, 0x5f},                          // pop rdi; pop rsi; pop rdi
		[]byte{0x85, 0xff, 0x75, 0x0d},                    // test edi, edi; jnz to ret
		[]byte{0x48, 0xb9}, encodeUint64(uint64(seconds)), // mov rcx, seconds
		[]byte{0x48, 0x01, 0x0e}, // add [rsi], rcx
		[]byte{0xc3},             // ret
	)
}

func encodeUint64(v uint64) []byte { return binary.LittleEndian.AppendUint64(nil, v) }

// processMemory is the address space of the process with this ID.
type processMemory int

// memoryRegion is a copy of a contiguous part of an address space.
type memoryRegion struct {
	start   uint64
	content []byte
}

// readRegions returns the vDSO, and the executable's data and BSS sections.
func (p processMemory) readRegions() (vdso, data memoryRegion, err error) {
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", p))
	if err != nil {
		return vdso, data, err
	}
	var vdsoStart, vdsoEnd uint64
	for line := range strings.Lines(string(maps)) {
		if strings.HasSuffix(line, "[vdso]\n") {
			if _, err := fmt.Sscanf(line, "%x-%x", &vdsoStart, &vdsoEnd); err != nil {
				return vdso, data, err
			}
		}
	}
	if vdso, err = p.read(vdsoStart, vdsoEnd-vdsoStart); err != nil {
		return vdso, data, err
	}
	executable, err := elf.Open(fmt.Sprintf("/proc/%d/exe", p))
	if err != nil {
		return vdso, data, err
	}
	defer executable.Close()
	for _, segment := range executable.Progs {
		if segment.Type == elf.PT_LOAD && segment.Flags&elf.PF_W != 0 {
			data, err = p.read(segment.Vaddr, segment.Memsz)
			return vdso, data, err
		}
	}
	return vdso, data, errors.New("the executable has no writable segment")
}

func (p processMemory) read(address, size uint64) (memoryRegion, error) {
	f, err := os.Open(fmt.Sprintf("/proc/%d/mem", p))
	if err != nil {
		return memoryRegion{}, err
	}
	defer f.Close()
	r := memoryRegion{start: address, content: make([]byte, size)}
	_, err = f.ReadAt(r.content, int64(address))
	return r, err
}

func (p processMemory) write(address uint64, content []byte) error {
	f, err := os.OpenFile(fmt.Sprintf("/proc/%d/mem", p), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(content, int64(address))
	return errors.Join(err, f.Close())
}

// findUnique returns the address of the only occurrence of pattern.
func (r memoryRegion) findUnique(pattern []byte) (uint64, error) {
	if n := bytes.Count(r.content, pattern); n != 1 {
		return 0, fmt.Errorf("found %d occurrences of %x", n, pattern)
	}
	return r.start + uint64(bytes.Index(r.content, pattern)), nil
}

// findSymbol returns the address of a function of the shared object in r.
func (r memoryRegion) findSymbol(name string) (uint64, error) {
	object, err := elf.NewFile(bytes.NewReader(r.content))
	if err != nil {
		return 0, err
	}
	symbols, err := object.DynamicSymbols()
	if err != nil {
		return 0, err
	}
	i := slices.IndexFunc(symbols, func(s elf.Symbol) bool { return s.Name == name })
	if i < 0 {
		return 0, fmt.Errorf("symbol %s not found", name)
	}
	return r.start + symbols[i].Value, nil
}

// elfSize returns the size of the shared object in r, which ends with its section headers.
func (r memoryRegion) elfSize() int {
	var header elf.Header64
	if _, err := binary.Decode(r.content, binary.LittleEndian, &header); err != nil {
		return len(r.content)
	}
	return int(header.Shoff) + int(header.Shnum)*int(header.Shentsize)
}
