// Package curl implements the options of curl that health checks and init containers use, for the container
// image. curl itself would add several libraries to the image, and BusyBox's wget has other options and does
// not verify certificates. Other options are rejected by name.
package curl

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/spf13/pflag"
)

// Exit statuses, as in curl.
const (
	exitUsage   = 2
	exitConnect = 7
	exitHTTP    = 22
	exitWrite   = 23
	exitTimeout = 28
)

// failure is an error with an exit status. Its message is empty with --silent.
type failure struct {
	status  int
	message string
}

func (f *failure) Error() string { return f.message }

// ExitStatus returns the exit status of the process.
func (f *failure) ExitStatus() int { return f.status }

func fail(status int, format string, args ...any) *failure {
	return &failure{status, fmt.Sprintf("curl: (%d) ", status) + fmt.Sprintf(format, args...)}
}

type options struct {
	fail, silent, showError, location, insecure, head bool
	method, output, writeOut, user                    string
	headers, data                                     []string
	maxTime, connectTimeout                           float64 // Seconds; 0 means no limit.
}

func parseOptions(args []string) (o options, url string, _ *failure) {
	flags := pflag.NewFlagSet("curl", pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.BoolVarP(&o.fail, "fail", "f", false, "")
	flags.BoolVarP(&o.silent, "silent", "s", false, "")
	flags.BoolVarP(&o.showError, "show-error", "S", false, "")
	flags.BoolVarP(&o.location, "location", "L", false, "")
	flags.BoolVarP(&o.insecure, "insecure", "k", false, "")
	flags.BoolVarP(&o.head, "head", "I", false, "")
	flags.StringVarP(&o.method, "request", "X", "", "")
	flags.StringVarP(&o.output, "output", "o", "-", "")
	flags.StringVarP(&o.writeOut, "write-out", "w", "", "")
	flags.StringVarP(&o.user, "user", "u", "", "")
	flags.StringArrayVarP(&o.headers, "header", "H", nil, "")
	flags.StringArrayVarP(&o.data, "data", "d", nil, "")
	flags.AddFlag(&pflag.Flag{Name: "data-binary", Value: flags.Lookup("data").Value})
	flags.Float64VarP(&o.maxTime, "max-time", "m", 0, "")
	flags.Float64Var(&o.connectTimeout, "connect-timeout", 0, "")
	err := flags.Parse(args)
	switch {
	case err != nil:
	case flags.NArg() != 1:
		err = errors.New("expected one URL")
	case strings.Contains(strings.ReplaceAll(o.writeOut, "%{http_code}", ""), "%{"):
		err = errors.New("--write-out supports only %{http_code}")
	}
	if err != nil {
		return o, "", fail(exitUsage,
			"%v; this image's curl has only the options -fsSLkIXowuHdm and --connect-timeout", err)
	}
	if url = flags.Arg(0); !strings.Contains(url, "://") {
		url = "http://" + url
	}
	return o, url, nil
}

// Run runs curl with the arguments that follow the program name. Its errors have a method ExitStatus.
func Run(ctx context.Context, args []string, stdin io.Reader, stdout io.Writer) error {
	o, url, f := parseOptions(args)
	if f != nil {
		return f
	}
	code, f := o.transfer(ctx, url, stdin, stdout)
	_, _ = strings.NewReplacer("%{http_code}", fmt.Sprintf("%03d", code), `\n`, "\n").WriteString(stdout, o.writeOut)
	if f == nil {
		return nil
	}
	if o.silent && !o.showError {
		f.message = ""
	}
	return f
}

func (o *options) newRequest(ctx context.Context, url string, stdin io.Reader) (*http.Request, error) {
	var parts [][]byte
	for _, data := range o.data {
		part, err := []byte(data), error(nil)
		if data == "@-" {
			part, err = io.ReadAll(stdin)
		} else if file, ok := strings.CutPrefix(data, "@"); ok {
			part, err = os.ReadFile(file)
		}
		if err != nil {
			return nil, err
		}
		parts = append(parts, part)
	}
	method, header := http.MethodGet, http.Header{}
	if o.head {
		method = http.MethodHead
	} else if len(parts) > 0 {
		method = http.MethodPost
		header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	body := bytes.NewReader(bytes.Join(parts, []byte("&")))
	req, err := http.NewRequestWithContext(ctx, cmp.Or(o.method, method), url, body)
	if err != nil {
		return nil, err
	}
	for _, line := range o.headers {
		name, value, _ := strings.Cut(line, ":")
		header.Set(name, strings.TrimSpace(value))
	}
	req.Header, req.Host, req.Close = header, header.Get("Host"), true
	if user, password, _ := strings.Cut(o.user, ":"); user != "" {
		req.SetBasicAuth(user, password)
	}
	return req, nil
}

func (o *options) newClient() *http.Client {
	seconds := func(n float64) time.Duration { return time.Duration(n * float64(time.Second)) }
	client := &http.Client{Timeout: seconds(o.maxTime), Transport: &http.Transport{
		DialContext:     (&net.Dialer{Timeout: seconds(o.connectTimeout)}).DialContext,
		TLSClientConfig: &tls.Config{InsecureSkipVerify: o.insecure}, //nolint:gosec // requested with --insecure
	}}
	if !o.location {
		client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	}
	return client
}

// transfer sends the request and writes the response. It returns the HTTP status, or 0 without a response.
func (o *options) transfer(ctx context.Context, url string, stdin io.Reader, stdout io.Writer) (int, *failure) {
	req, err := o.newRequest(ctx, url, stdin)
	if err != nil {
		return 0, fail(exitUsage, "%v", err)
	}
	resp, err := o.newClient().Do(req)
	if os.IsTimeout(err) {
		return 0, fail(exitTimeout, "%v", err)
	} else if err != nil {
		return 0, fail(exitConnect, "%v", err)
	}
	defer func() { _ = resp.Body.Close() }()
	if o.fail && resp.StatusCode >= http.StatusBadRequest {
		return resp.StatusCode, fail(exitHTTP, "The requested URL returned error: %d", resp.StatusCode)
	}
	if err := o.writeResponse(resp, stdout); err != nil {
		return resp.StatusCode, fail(exitWrite, "%v", err)
	}
	return resp.StatusCode, nil
}

func (o *options) writeResponse(resp *http.Response, out io.Writer) (err error) {
	if o.output != "-" {
		file, createErr := os.Create(o.output)
		if createErr != nil {
			return createErr
		}
		defer func() { err = errors.Join(err, file.Close()) }()
		out = file
	}
	if o.head {
		_, err = fmt.Fprintf(out, "%s %s\r\n", resp.Proto, resp.Status)
		return cmp.Or(err, resp.Header.Write(out))
	}
	_, err = io.Copy(out, resp.Body)
	return err
}
