// Calls any operation of a generated Go client. See `Driver` in generators.py for the protocol.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"reflect"
	"strings"

	client "holdfast"
)

type request struct {
	URL        string
	Operation  string
	Path       []json.RawMessage
	Parameters map[string]json.RawMessage
	Body       json.RawMessage
}

// plain removes the differences between a name in the document and its name in Go.
func plain(name string) string {
	return strings.ToLower(strings.NewReplacer("_", "", "-", "").Replace(name))
}

func methodNamed(owner reflect.Value, name string) (reflect.Value, bool) {
	for at := 0; at < owner.NumMethod(); at++ {
		if plain(owner.Type().Method(at).Name) == plain(name) {
			return owner.Method(at), true
		}
	}
	return reflect.Value{}, false
}

// decoded builds the argument that a method takes at this position.
func decoded(text json.RawMessage, method reflect.Value, position int) reflect.Value {
	argument := reflect.New(method.Type().In(position))
	if err := json.Unmarshal(text, argument.Interface()); err != nil {
		panic(fmt.Sprintf("%s is no %s: %v", text, argument.Type(), err))
	}
	return argument.Elem()
}

// begin returns the builder of the call, with the values of its path.
func begin(call request) reflect.Value {
	configuration := client.NewConfiguration()
	configuration.Servers = client.ServerConfigurations{{URL: call.URL}}
	services := reflect.ValueOf(client.NewAPIClient(configuration)).Elem()
	for at := 0; at < services.NumField(); at++ {
		if !services.Type().Field(at).IsExported() {
			continue
		}
		if method, found := methodNamed(services.Field(at), call.Operation); found {
			arguments := []reflect.Value{reflect.ValueOf(context.Background())}
			for _, value := range call.Path {
				arguments = append(arguments, decoded(value, method, len(arguments)))
			}
			return method.Call(arguments)[0]
		}
	}
	panic("the client lacks " + call.Operation)
}

func withBody(builder reflect.Value, body json.RawMessage) reflect.Value {
	for at := 0; at < builder.NumMethod(); at++ {
		setter := builder.Method(at)
		if setter.Type().NumIn() != 1 {
			continue
		}
		if kind := setter.Type().In(0); kind.Kind() == reflect.Struct && kind.PkgPath() == "holdfast" {
			return setter.Call([]reflect.Value{decoded(body, setter, 0)})[0]
		}
	}
	panic("the call takes no body")
}

func execute(call request) (reply map[string]any) {
	defer func() {
		if cause := recover(); cause != nil {
			reply = map[string]any{"error": fmt.Sprint(cause)}
		}
	}()
	builder := begin(call)
	for name, value := range call.Parameters {
		setter, found := methodNamed(builder, name)
		if !found {
			panic("the call lacks " + name)
		}
		builder = setter.Call([]reflect.Value{decoded(value, setter, 0)})[0]
	}
	if call.Body != nil {
		builder = withBody(builder, call.Body)
	}
	results := builder.MethodByName("Execute").Call(nil)
	answer := results[0].Interface()
	if err, failed := results[2].Interface().(error); failed {
		var refusal *client.GenericOpenAPIError
		if !errors.As(err, &refusal) || refusal.Model() == nil {
			panic(err)
		}
		answer = refusal.Model()
	}
	response := results[1].Interface().(*http.Response)
	return map[string]any{"status": response.StatusCode, "answer": answer}
}

func main() {
	calls, replies := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var call request
		if err := calls.Decode(&call); err == io.EOF {
			return
		} else if err != nil {
			panic(err)
		}
		if err := replies.Encode(execute(call)); err != nil {
			panic(err)
		}
	}
}
