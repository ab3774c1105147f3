package provider

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
)

// httpStore fetches PATH, which may include a query, relative to the base URL.
type httpStore struct{}

func (httpStore) fetch(ctx context.Context, s server, path string) ([]byte, error) {
	token, tokenErr := s.readCredential(tokenFileParam)
	password, passwordErr := s.readCredential(passwordFileParam)
	path, query, _ := strings.Cut(path, "?")
	path, pathErr := url.PathUnescape(path)
	if err := errors.Join(tokenErr, passwordErr, pathErr); err != nil {
		return nil, err
	}
	var authorization string
	if token != "" {
		authorization = "Bearer " + token
	} else if password != "" {
		authorization = "Basic " + base64.StdEncoding.EncodeToString([]byte(s.params[usernameParam]+":"+password))
	}
	return s.send(ctx, request{
		path:   path,
		query:  query,
		isRaw:  true,
		header: map[string]string{"Authorization": authorization},
	})
}

// consulStore reads a key of Consul's KV store with a consistent read.
type consulStore struct{}

func (consulStore) fetch(ctx context.Context, s server, path string) ([]byte, error) {
	token, err := s.readCredential(tokenFileParam)
	if err != nil {
		return nil, err
	}
	return s.send(ctx, request{
		path: "v1/kv/" + strings.TrimPrefix(path, "/"), query: "raw&consistent", isRaw: true,
		header: map[string]string{"X-Consul-Token": token, "X-Consul-Namespace": s.params[namespaceParam]},
	})
}

var errEtcdCommonName = errors.New("etcd has authentication enabled, so its JSON gateway rejects a client " +
	"certificate with a common name (CN); use one whose subject has no CN, and set username and password.file")

// etcdStore reads a key through etcd's v3 JSON gateway with a linearizable read.
type etcdStore struct {
	// token caches the authentication token, because etcd runs bcrypt for each authentication.
	token atomic.Pointer[string]
}

func (e *etcdStore) fetch(ctx context.Context, s server, path string) ([]byte, error) {
	if s.params[usernameParam] == "" {
		return e.readKey(ctx, s, path, "")
	}
	if token := e.token.Load(); token != nil {
		// etcd responds with 401 to an expired token, and with 400 to a JWT that predates a change of
		// the users or roles.
		if data, err := e.readKey(ctx, s, path, *token); !errors.Is(err, errDenied) &&
			!errors.Is(err, statusError(http.StatusBadRequest)) {
			return data, err
		}
	}
	password, err := s.readCredential(passwordFileParam)
	if err != nil {
		return nil, err
	}
	var resp struct {
		Token string `json:"token"`
	}
	err = callEtcd(ctx, s, "v3/auth/authenticate", "", map[string]string{
		"name":     s.params[usernameParam],
		"password": password,
	}, &resp)
	// etcd responds with 400 to wrong credentials, and with 400 or 412 if authentication is disabled.
	if errors.Is(err, errDenied) || errors.Is(err, statusError(http.StatusBadRequest)) ||
		errors.Is(err, statusError(http.StatusPreconditionFailed)) {
		return nil, fmt.Errorf("authentication failed (check %s and %s, and that etcd has authentication enabled): %w",
			usernameParam, passwordFileParam, err)
	} else if err != nil {
		return nil, err
	}
	e.token.Store(&resp.Token)
	return e.readKey(ctx, s, path, resp.Token)
}

func (*etcdStore) readKey(ctx context.Context, s server, key, token string) ([]byte, error) {
	var resp struct {
		Header *struct{} `json:"header"`
		KVs    []struct {
			Value []byte `json:"value"`
		} `json:"kvs"`
	}
	switch err := callEtcd(ctx, s, "v3/kv/range", token, map[string][]byte{"key": []byte(key)}, &resp); {
	case token == "" && errors.Is(err, statusError(http.StatusBadRequest)):
		return nil, fmt.Errorf("%w; if etcd requires authentication, set %s and %s",
			err, usernameParam, passwordFileParam)
	case err != nil:
		return nil, err
	case resp.Header == nil:
		return nil, errMalformed
	case len(resp.KVs) == 0:
		return nil, errNotFound
	}
	return resp.KVs[0].Value, nil
}

func callEtcd(ctx context.Context, s server, path, token string, req, resp any) error {
	body, err := json.Marshal(req)
	if err != nil {
		return err
	}
	body, err = s.send(ctx, request{
		path:   path,
		body:   body,
		header: map[string]string{"Authorization": token, "Content-Type": "application/json"},

		rejection: errEtcdCommonName, rejectionText: "CommonName of client",
	})
	switch {
	case errors.Is(err, errNotFound):
		return errors.New("etcd's v3 JSON gateway was not found; check url and etcd's --enable-grpc-gateway")
	case err == nil && json.Unmarshal(body, resp) != nil:
		return errMalformed
	}
	return err
}

// vaultStore reads the latest version of a secret of Vault's KV version 2 engine, as a JSON object.
type vaultStore struct{}

func (vaultStore) fetch(ctx context.Context, s server, path string) ([]byte, error) {
	token, err := s.readCredential(tokenFileParam)
	if err != nil {
		return nil, err
	}
	mount := strings.Trim(s.params[mountParam], "/")
	secret := strings.TrimPrefix(path, "/")
	if mount == "" {
		mount, secret, _ = strings.Cut(secret, "/")
	}
	body, err := s.send(ctx, request{
		path: "v1/" + mount + "/data/" + secret,
		header: map[string]string{
			"X-Vault-Token":     token,
			"X-Vault-Namespace": s.params[namespaceParam],
			"X-Vault-Request":   "true",
		},
	})
	if errors.Is(err, errNotFound) {
		return nil, fmt.Errorf("%w (MOUNT/SECRET of a KV version 2 engine, without data/)", err)
	} else if err != nil {
		return nil, err
	}
	var resp struct {
		Data struct {
			Data json.RawMessage `json:"data"`
		} `json:"data"`
	}
	if json.Unmarshal(body, &resp) != nil || resp.Data.Data == nil {
		return nil, errMalformed
	}
	return resp.Data.Data, nil
}

// parseVaultSecret returns the fields of a secret. Values other than strings keep their JSON form,
// and null values are omitted.
func parseVaultSecret(data []byte) (map[string]string, error) {
	var raw map[string]json.RawMessage
	if json.Unmarshal(data, &raw) != nil {
		return nil, errMalformed
	}
	fields := map[string]string{}
	for name, value := range raw {
		text := string(value)
		if text != "null" {
			_ = json.Unmarshal(value, &text) // It leaves text unchanged unless value is a string.
			fields[name] = text
		}
	}
	return fields, nil
}

// vaultProvider is a remoteProvider whose documents are secrets with a single field.
type vaultProvider struct{ *remoteProvider }

func (p vaultProvider) Document(ctx context.Context, path string) ([]byte, error) {
	data, err := p.remoteProvider.Document(ctx, path)
	if err != nil {
		return nil, err
	}
	fields, err := parseVaultSecret(data)
	if err != nil || len(fields) != 1 {
		return nil, remoteError{
			fmt.Errorf("the secret has %d fields; store a document as the only field of its secret", len(fields)),
		}
	}
	data, err = rejectEmpty([]byte(slices.Collect(maps.Values(fields))[0]), nil)
	if err != nil {
		return nil, remoteError{err}
	}
	return data, nil
}
