// Command openfeature evaluates flags with the OpenFeature Go SDK, and prints one line for each.
//
// Usage: openfeature URL USER TYPE:FLAG...
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/open-feature/go-sdk-contrib/providers/ofrep"
	"github.com/open-feature/go-sdk/openfeature"
)

func main() {
	provider := ofrep.NewProvider(os.Args[1], ofrep.WithBearerToken(os.Getenv("DEBVISOR_KEY")))
	if err := openfeature.SetProviderAndWait(provider); err != nil {
		log.Fatal(err)
	}
	ctx, client := context.Background(), openfeature.NewDefaultClient()
	of := openfeature.NewEvaluationContext(os.Args[2], map[string]any{"tenant": "acme", "appVersion": 2})
	for _, arg := range os.Args[3:] {
		switch typ, flag, _ := strings.Cut(arg, ":"); typ {
		case "bool":
			show(client.BooleanValueDetails(ctx, flag, false, of))
		case "string":
			show(client.StringValueDetails(ctx, flag, "fallback", of))
		case "int":
			show(client.IntValueDetails(ctx, flag, -1, of))
		case "float":
			show(client.FloatValueDetails(ctx, flag, -1, of))
		default:
			show(client.ObjectValueDetails(ctx, flag, nil, of))
		}
	}
}

// show ignores the error, whose code is in the details.
func show[T any](d openfeature.GenericEvaluationDetails[T], _ error) {
	fmt.Println(strings.Join(strings.Fields(fmt.Sprintln(d.Value, d.Variant, d.Reason, d.ErrorCode)), " "))
}
