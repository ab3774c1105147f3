// Package mutant selects one mutant at run time. The mutation run adds it to the course with an overlay.
// Every function behaves like the original code unless its ID is the one in $MUTANT.
package mutant

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

var (
	selected, _ = strconv.Atoi(os.Getenv("MUTANT"))
	// The file at reachedPath receives the ID of each mutant that would have changed a value.
	reachedPath = os.Getenv("MUTANT_REACHED")
	reached     sync.Map
	unsolved    = strings.Fields(os.Getenv("MUTANT_UNSOLVED"))
	throttled   atomic.Bool
	pause       sync.RWMutex
)

func init() {
	if limit, err := time.ParseDuration(os.Getenv("MUTANT_CPU")); err == nil {
		go throttleAfter(limit)
	}
}

// throttleAfter keeps an endless loop from using a whole CPU until the checks report it. It blocks
// the loop on a mutex, because a sleep would advance the clock of synctest.
func throttleAfter(limit time.Duration) {
	var usage syscall.Rusage
	for time.Duration(usage.Utime.Nano()+usage.Stime.Nano()) < limit {
		time.Sleep(100 * time.Millisecond)
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	}
	throttled.Store(true)
	for {
		pause.Lock()
		time.Sleep(200 * time.Millisecond)
		pause.Unlock()
		time.Sleep(time.Millisecond)
	}
}

// Task panics like a stub if $MUTANT_UNSOLVED lists the function.
func Task(function string) {
	if slices.Contains(unsolved, function) {
		panic("TODO " + function)
	}
}

// On reports whether the mutant is selected.
func On(id int) bool {
	if throttled.Load() {
		pause.RLock()
		pause.RUnlock()
	}
	if reachedPath != "" {
		if _, known := reached.LoadOrStore(id, true); !known {
			file, err := os.OpenFile(reachedPath, os.O_WRONLY|os.O_APPEND, 0)
			if err != nil {
				panic(err)
			}
			fmt.Fprintln(file, id)
			file.Close()
		}
	}
	return id == selected
}

// Either returns the original value, or the mutated one.
func Either[T any](id int, original, mutated T) T {
	if On(id) {
		return mutated
	}
	return original
}

func differing[T comparable](id int, original, mutated T) T {
	if original == mutated {
		On(-1) // Only for the throttle.
		return original
	}
	return Either(id, original, mutated)
}

func True(id int, b bool) bool    { return differing(id, b, true) }
func False(id int, b bool) bool   { return differing(id, b, false) }
func Negated(id int, b bool) bool { return differing(id, b, !b) }

func Zero[T any](id int, v T) (zero T) { return Either(id, v, zero) }
func Ignored(id int, err error) error {
	if err != nil && On(id) {
		return nil
	}
	return err
}

func Less[T cmp.Ordered](id int, a, b T) bool           { return differing(id, a < b, a <= b) }
func LessOrEqual[T cmp.Ordered](id int, a, b T) bool    { return differing(id, a <= b, a < b) }
func Greater[T cmp.Ordered](id int, a, b T) bool        { return differing(id, a > b, a >= b) }
func GreaterOrEqual[T cmp.Ordered](id int, a, b T) bool { return differing(id, a >= b, a > b) }

func Min[T cmp.Ordered](id int, a, b T) T { return differing(id, min(a, b), max(a, b)) }
func Max[T cmp.Ordered](id int, a, b T) T { return differing(id, max(a, b), min(a, b)) }

func MinFunc[T any](id int, s []T, compare func(a, b T) int) T {
	return Either(id, slices.MinFunc(s, compare), slices.MaxFunc(s, compare))
}

func MaxFunc[T any](id int, s []T, compare func(a, b T) int) T {
	return Either(id, slices.MaxFunc(s, compare), slices.MinFunc(s, compare))
}

type integer interface {
	~int | ~int16 | ~int32 | ~int64 | ~uint8 | ~uint16 | ~uint32 | ~uint64
}

type number interface{ integer | ~float64 }

func Add[T integer](id int, a, b T) T       { return differing(id, a+b, a-b) }
func Subtract[T integer](id int, a, b T) T  { return differing(id, a-b, a+b) }
func Multiply[T integer](id int, a, b T) T  { return differing(id, a*b, a+b) }
func Divide[T integer](id int, a, b T) T    { return differing(id, a/b, a*b) }
func Remainder[T integer](id int, a, b T) T { return differing(id, a%b, a/b) }

func PlusOne[T number](id int, v T) T  { return Either(id, v, v+1) }
func MinusOne[T number](id int, v T) T { return Either(id, v, v-1) }

func WrongResult[T integer](id int, v T) T  { return Either(id, v, v+1) }
func ZeroArgument[T integer](id int, v T) T { return differing(id, v, 0) }

func Times1000[T number](id int, v T) T { return differing(id, v, v*10*100) }
func Over1000[T number](id int, v T) T  { return differing(id, v, v/10/100) }

func Misspelled[T ~string](id int, s T) T { return Either(id, s, s+"x") }

// The rest serves the handwritten mistakes.

// Seed differs among processes, like that of hash/maphash.
var Seed = uint32(os.Getpid())

// Yield lets another goroutine run inside a race window, as it eventually would.
func Yield() { time.Sleep(time.Millisecond) }

// Buffer is shared by all calls, like a package-level one that a learner reuses.
var Buffer = make([]byte, 1<<16)

// InMapOrder returns distinct values in the order in which a map of them is iterated.
func InMapOrder(values []int32) []int32 {
	set := map[int32]bool{}
	for _, v := range values {
		set[v] = true
	}
	return slices.Collect(maps.Keys(set))
}

var semaphores sync.Map

// Semaphore returns the same channel of capacity 1 for equal keys.
func Semaphore(key any) chan bool {
	semaphore, _ := semaphores.LoadOrStore(key, make(chan bool, 1))
	return semaphore.(chan bool)
}
