package api

import (
	"context"
	"fmt"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
	"minikafka/internal/testutil/testtier"
	"minikafka/protocol"
)

// A response that quotes a string of the maximum length has a longer one, which cannot be encoded.
func TestEveryAPIRespondsToStringsOfMaximumLength(t *testing.T) {
	testtier.Require(t, testtier.Release) // Some requests wait for their timeout.
	t.Parallel()
	addr := starter().Start(t).Addr
	id := createLargeTopic(t, addr)
	send := func(req kmsg.Request) error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		conn := &protocol.Client{ID: "hostile", Address: addr}
		defer conn.Close()
		_, err := conn.Do(ctx, req)
		return err
	}
	long := strings.Repeat("n", math.MaxInt16)
	checked := 0
	for _, api := range handlers.Table {
		for _, version := range []int16{api.Min, api.Max} {
			req, _ := maxArrayRequest{api: api, version: version}.request(id, 1)
			if send(req) != nil {
				continue // The listener does not serve this API or version.
			}
			eachString(reflect.ValueOf(req), kmsg.NameForKey(api.Key), func(v reflect.Value, name string) {
				defer v.SetString(v.String())
				v.SetString(long)
				assert.NoError(t, send(req), "%s, version %d", name, version)
				checked++
			})
		}
	}
	assert.Greater(t, checked, 200)
}

func eachString(v reflect.Value, name string, found func(v reflect.Value, name string)) {
	switch v = reflect.Indirect(v); {
	case v.Kind() == reflect.String:
		found(v, name)
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			eachString(v.Index(i), name, found)
		}
	case v.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				eachString(value, fmt.Sprint(name, ".", field.Name), found)
			}
		}
	}
}
