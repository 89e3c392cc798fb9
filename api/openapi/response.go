package openapi

import (
	"net/http"
	"strconv"
	"strings"
)

const (
	jsonMedia    = "application/json"
	problemMedia = "application/problem+json"
)

func errorDescriptions() map[int]string {
	return map[int]string{
		400: "A parameter or the body is invalid",
		401: "The credentials are missing, invalid or expired",
		403: "The caller lacks the permission",
		404: "The object does not exist, or the caller may not read it",
		409: "The request conflicts with the current state, or exceeds a quota or limit",
		428: "The object exists; send its revision in If-Match",
		429: "The rate or concurrency limit was exceeded",
		503: "The cluster has no leader, or a service is unavailable; retry, or use another node",
		504: "The outcome is unknown; retry with the same Idempotency-Key",
	}
}

func errorName(status int) string { return strings.ReplaceAll(http.StatusText(status), " ", "") }

func errorResponses() object {
	responses := object{}
	for status, description := range errorDescriptions() {
		r := response(description, problemMedia, schemaRef("Problem"))
		if status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable {
			r["headers"] = object{"Retry-After": object{"description": "Seconds to wait", "schema": object{"type": "integer"}}}
		}
		responses[errorName(status)] = r
	}
	return responses
}

func addResponses(method, path string, op object) {
	responses, params := child(op, "responses"), parameters(op)
	if responses == nil {
		return
	}
	security, _ := op["security"].([]any)
	checksCaller := len(security) > 0 || strings.HasPrefix(path, "/v1/") // sign-in routes are public, but can refuse
	change, named := params["plan"] != nil, strings.HasSuffix(path, "/{name}")
	for status, applies := range map[int]bool{
		400: true, 401: checksCaller, 403: checksCaller, 404: change || strings.Contains(path, "{"), 409: method != "get",
		428: named && params["If-Match"] != nil && (method == "put" || method == "delete"), 429: true, 503: true, 504: change,
	} {
		if applies {
			responses[strconv.Itoa(status)] = object{"$ref": "#/components/responses/" + errorName(status)}
		}
	}
	result := child(responses, "200", "content", jsonMedia, "schema")
	if method == "put" && named && params["If-None-Match"] != nil {
		responses["201"] = response("The object was created", jsonMedia, result)
	}
	if change && result != nil { // not oneOf: a plan also satisfies a schema without required fields
		responses["200"] = response("The result, or with plan=true the planned changes", jsonMedia,
			object{"anyOf": []object{result, schemaRef("Plan")}})
	} else if change {
		responses["200"] = response("With plan=true, the planned changes", jsonMedia, schemaRef("Plan"))
	}
	addRouteResponses(method+" "+path, responses)
}

// addRouteResponses adds the responses that only particular routes send.
func addRouteResponses(route string, responses object) {
	switch route {
	case "post /v1/apply":
		responses["202"] = response("A task applies the batch in parts", jsonMedia, schemaRef("Applied"))
	case "post /v1/oidc/{name}/device/session":
		responses["202"] = response("The sign-in is pending; poll again", jsonMedia, schemaRef("SignedIn"))
	case "get /v1/images/{name}/content":
		responses["206"] = response("The requested range", "application/octet-stream", object{})
	case "post /ofrep/v1/evaluate/flags":
		responses["304"] = object{"description": "The results have not changed"}
	}
	protocolErrors := func(schema string, statuses ...string) {
		for _, status := range statuses {
			r := response("An error in this protocol's format, unless Accept names "+problemMedia, jsonMedia, schemaRef(schema))
			child(r, "content")[problemMedia] = object{"schema": schemaRef("Problem")}
			responses[status] = r
		}
	}
	if strings.Contains(route, " /ofrep/") {
		protocolErrors("FlagResult", "400", "404", "500")
	} else if strings.Contains(route, " /v1/prometheus/") {
		protocolErrors("PrometheusAnswer", "400", "422", "503")
	}
}

func response(description, media string, schema object) object {
	return object{"description": description, "content": object{media: object{"schema": schema}}}
}

func schemaRef(name string) object { return object{"$ref": "#/components/schemas/" + name} }
