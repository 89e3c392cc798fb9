package netedit

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
)

const fieldRunesMax = 8192

// field is one line of a form: a text, or one of some choices.
type field struct {
	label, hint string
	text        []rune
	behind      int // number of runes after the cursor
	choices     []string
	store       func(text string) error
}

func textField(label, hint string, into *string) field {
	return field{label: label, hint: hint, text: []rune(*into), store: func(text string) error {
		*into = strings.TrimSpace(text)
		return nil
	}}
}

func choiceField(label string, choices []string, into *string) field {
	f := textField(label, "Space changes the value.", into)
	f.choices, f.text = choices, []rune(cmp.Or(*into, choices[0]))
	return f
}

func switchField(label string, into *bool) field {
	f := choiceField(label, []string{"no", "yes"}, new(map[bool]string{true: "yes"}[*into]))
	f.store = func(text string) error {
		*into = text == "yes"
		return nil
	}
	return f
}

func listField(label, hint string, into *[]string) field {
	return field{label: label, hint: hint, text: []rune(strings.Join(*into, " ")), store: func(text string) error {
		*into = slices.Collect(strings.FieldsSeq(strings.ReplaceAll(text, ",", " ")))
		return nil
	}}
}

func numberField(label, hint string, into *int) field {
	return field{label: label, hint: hint, text: []rune(strings.TrimPrefix(strconv.Itoa(*into), "0")), store: func(text string) (err error) {
		if *into, err = strconv.Atoi(cmp.Or(strings.TrimSpace(text), "0")); err != nil {
			return errors.New("enter a whole number")
		}
		return nil
	}}
}

func routesField(into *[]api.HostRoute) field {
	const syntax = "NETWORK [via GATEWAY] [metric N], separated by commas"
	var texts []string
	for _, r := range *into {
		texts = append(texts, strings.TrimSuffix(fmt.Sprint(strings.TrimSuffix(r.To+" via "+r.Via, " via "), " metric ", r.Metric), " metric 0"))
	}
	return field{label: "Routes", hint: syntax, text: []rune(strings.Join(texts, ", ")), store: func(text string) error {
		*into = nil
		for route := range strings.SplitSeq(text, ",") {
			m := regexp.MustCompile(`^ *(\S*)(?: +via +(\S+))?(?: +metric +(\d{1,10}))? *$`).FindStringSubmatch(route)
			if m == nil {
				return errors.New("enter " + syntax)
			}
			if metric, _ := strconv.Atoi(m[3]); strings.TrimSpace(route) != "" {
				*into = append(*into, api.HostRoute{To: m[1], Via: m[2], Metric: metric})
			}
		}
		return nil
	}}
}

func bondOptionsField(into *map[string]string) field {
	const syntax = "NAME=VALUE, separated by spaces, e.g. lacp_rate=fast"
	var texts []string
	for _, name := range slices.Sorted(maps.Keys(*into)) {
		texts = append(texts, name+"="+(*into)[name])
	}
	return field{label: "Bond options", hint: syntax, text: []rune(strings.Join(texts, " ")), store: func(text string) error {
		*into = nil
		options := map[string]string{}
		for option := range strings.FieldsSeq(text) {
			name, value, ok := strings.Cut(option, "=")
			if !ok {
				return errors.New("enter " + syntax)
			}
			options[name] = value
			*into = options
		}
		return nil
	}}
}

// fieldsOf returns the fields that store into an interface. local is true if the passphrase is typed, not a secret.
func fieldsOf(i *api.HostInterface, isNew, local bool) (fields []field) {
	if isNew {
		fields = append(fields, textField("Name", "e.g. br0 or bond0. The default name of a VLAN is PARENT.ID.", &i.Name))
	}
	ports := listField("Ports", "Interfaces, separated by spaces. Their IP settings move here.", &i.Ports)
	mac := textField("MAC address", "Default: the current one, or that of the first port", &i.MAC)
	switch i.Type {
	case api.InterfaceBond:
		fields = append(fields, ports, choiceField("Mode", api.BondModes(), &i.BondMode),
			choiceField("Hash policy", api.BondHashPolicies(), &i.HashPolicy), mac, bondOptionsField(&i.BondOptions))
	case api.InterfaceBridge:
		fields = append(fields, ports, switchField("STP", &i.STP), mac, switchField("VLAN aware", &i.VLANAware),
			listField("VLANs", "Tagged on the ports of a VLAN-aware bridge. Default: 2-4094", &i.VLANs))
	case api.InterfaceVLAN:
		fields = append(fields, textField("Parent", "The interface that carries the VLAN", &i.Parent),
			numberField("VLAN ID", "1 to 4094", &i.VLAN))
	case api.InterfaceWiFi:
		security := textField("Secret", "Name of the secret with the WPA2 passphrase. Empty: an open network", &i.PassphraseSecret)
		if local {
			security = switchField("WPA2", new(i.PassphraseSecret != "" || i.SSID == ""))
			security.hint, security.store = "You are asked for the passphrase before the change is applied.", func(text string) error {
				i.PassphraseSecret = map[string]string{"yes": cmp.Or(i.PassphraseSecret, strings.ToLower(i.Name))}[text]
				return nil
			}
		}
		fields = append(fields, textField("SSID", "Name of the Wi-Fi network", &i.SSID), security)
	}
	return append(fields, listField("Addresses", "e.g. 192.0.2.10/24 2001:db8::10/64", &i.Addresses),
		textField("IPv4 gateway", "e.g. 192.0.2.1", &i.Gateway4), textField("IPv6 gateway", "e.g. fe80::1", &i.Gateway6),
		switchField("DHCPv4", &i.DHCP4), switchField("DHCPv6", &i.DHCP6), switchField("SLAAC", &i.SLAAC), routesField(&i.Routes),
		listField("DNS servers", "IP addresses, separated by spaces", &i.DNS), listField("Search domains", "e.g. example.com", &i.Search),
		numberField("MTU", "Default: that of the interfaces above or below it, or 1500", &i.MTU))
}

// press handles a key, or inserts what was typed or pasted.
func (f *field) press(key, typed string) {
	at := len(f.text) - f.behind
	switch {
	case f.choices != nil:
		step := map[string]int{"space": 1, "right": 1, "left": len(f.choices) - 1}[key]
		f.text = []rune(f.choices[(max(0, slices.Index(f.choices, string(f.text)))+step)%len(f.choices)])
	case key == "left":
		f.behind = min(f.behind+1, len(f.text))
	case key == "right":
		f.behind = max(f.behind-1, 0)
	case key == "home" || key == "ctrl+a":
		f.behind = len(f.text)
	case key == "end" || key == "ctrl+e":
		f.behind = 0
	case key == "ctrl+u":
		f.text = f.text[at:]
	case (key == "backspace" || key == "ctrl+h") && at > 0:
		f.text = slices.Delete(f.text, at-1, at)
	case key == "delete" && f.behind > 0:
		f.text, f.behind = slices.Delete(f.text, at, at+1), f.behind-1
	case len(f.text)+len(typed) <= fieldRunesMax:
		f.text = slices.Insert(f.text, at, []rune(printable(typed))...)
	}
}

// view shows the part of the text that has the cursor.
func (f *field) view(width int, focused bool) string {
	text, at := append(slices.Clone(f.text), ' '), len(f.text)-f.behind
	switch {
	case !focused:
		return string(f.text)
	case f.choices != nil:
		return reverse("< " + string(f.text) + " >")
	}
	return string(text[max(0, at+1-max(width, 1)):at]) + reverse(string(text[at])) + string(text[at+1:])
}
