package properties

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"minikafka/internal/lib/bearer"
	"minikafka/internal/lib/textfile"
)

// TokenCommandProperty holds a shell command that prints a token. With PLAIN, the token is the password.
//
// Invariant: the command comes from a profile or from the command line. Read rejects it in any other file, because
// such files are shared, and ResolveReferences leaves it unchanged.
const TokenCommandProperty = "minikafka.token.command"

const commandTimeout = time.Minute

// ProfileDir returns the directory of the user's profiles.
func ProfileDir() (string, error) {
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("failed to locate the profile directory: %w", err)
	}
	return filepath.Join(dir, "minikafka", "profiles"), nil
}

func isProfile(file string) bool {
	dir, err := ProfileDir()
	if err != nil {
		return false
	}
	profile, profileErr := os.Stat(filepath.Join(dir, filepath.Base(file)))
	info, err := os.Stat(file)
	return profileErr == nil && err == nil && os.SameFile(profile, info)
}

type tokenCommand string

func (c tokenCommand) token(ctx context.Context) (string, error) { return bearer.Cached(ctx, c, c.run) }

// run quotes neither the command nor its output in an error, because both can hold secrets.
func (c tokenCommand) run(ctx context.Context) (token string, expiry time.Time, _ error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	shell := []string{"sh", "-c"}
	if runtime.GOOS == "windows" {
		shell = []string{"cmd", "/C"}
	}
	cmd := exec.CommandContext(ctx, shell[0], shell[1], string(c)) //nolint:gosec // See TokenCommandProperty.
	// Otherwise cmd.exe prefers a program in the current directory, such as a checkout, to the one in PATH.
	cmd.Env = append(os.Environ(), "NoDefaultCurrentDirectoryInExePath=1")
	var out cappedBuffer
	cmd.Stdout, cmd.WaitDelay = &out, time.Second // A child that stays in the background may keep the pipe open.
	err := cmd.Run()
	token = strings.TrimSpace(string(out))
	var problem string
	switch {
	case ctx.Err() != nil:
		problem = fmt.Sprint("did not finish within ", commandTimeout)
	case err != nil && !errors.Is(err, exec.ErrWaitDelay):
		problem = fmt.Sprintf("failed (%v)", err)
	case !bearer.IsToken(token):
		problem = "must print only the token, without quotes or other text"
	default:
		return token, bearer.Expiry(token), nil
	}
	return "", expiry, fmt.Errorf("%w: the command in %s %s; run it in a terminal to see its output",
		bearer.ErrNoToken, TokenCommandProperty, problem)
}

// cappedBuffer fails a command that prints without end.
type cappedBuffer []byte

func (b *cappedBuffer) Write(p []byte) (int, error) {
	if len(*b)+len(p) > textfile.MaxConfigBytes {
		return 0, errors.New("its output is too long")
	}
	*b = append(*b, p...)
	return len(p), nil
}
