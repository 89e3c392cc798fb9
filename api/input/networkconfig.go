package input

import (
	"net/netip"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/debvisor/debvisor/api"
)

const networkField = "cloud_init.network"

// checkNetworkConfig checks what every version of cloud-init and netplan needs of a network-config. Keys that it
// does not know pass, unless they look like a misspelling.
func checkNetworkConfig(text string) *api.Error {
	root, err := parseYAML(networkField, text)
	if err != nil {
		return err
	}
	if n := find(root, func(n *yaml.Node) bool { return duplicateKey(n) != nil }); n != nil {
		return badLine(duplicateKey(n), "the key %.40q appears twice", duplicateKey(n).Value)
	}
	if inner := child(root, "network"); inner != nil {
		root = inner
	}
	if root == nil || root.Kind != yaml.MappingNode {
		return api.Invalid(networkField, "is not a YAML mapping").
			Allow(`the content of a cloud-init network-config, e.g. starting "version: 2"`)
	}
	config, version := child(root, "config"), child(root, "version")
	switch {
	case config != nil && config.Value == "disabled":
		return nil
	case version == nil:
		return api.Invalid(networkField, "has no version").Allow(`"version: 1" or "version: 2"`)
	case version.Value == "1":
		return checkVersion1(version, config)
	case version.Value == "2" && version.Tag == "!!int":
		return checkVersion2(root)
	}
	return badLine(version, "unknown version").Allow("1 or 2, without quotes")
}

func badLine(n *yaml.Node, format string, args ...any) *api.Error {
	return api.Invalid(networkField, "line %d: "+format, append([]any{n.Line}, args...)...)
}

func duplicateKey(n *yaml.Node) *yaml.Node {
	seen := map[string]bool{}
	for i := 0; n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
		if seen[n.Content[i].Value] {
			return n.Content[i]
		}
		seen[n.Content[i].Value] = true
	}
	return nil
}

func checkVersion1(version, config *yaml.Node) *api.Error {
	if config == nil || config.Kind != yaml.SequenceNode {
		return badLine(version, "version 1 needs a list named config").Do("with ethernets, write version: 2")
	}
	for _, item := range config.Content {
		if child(item, "type") == nil && item.Kind != yaml.AliasNode && child(item, "<<") == nil {
			return badLine(item, "the item has no type").Allow("e.g. type: physical")
		}
		subnets := child(item, "subnets")
		if subnets == nil {
			continue
		}
		for _, subnet := range subnets.Content {
			for _, key := range []string{"address", "gateway"} {
				if n := child(subnet, key); n != nil && n.Value != "" && !isAddress(n.Value) && !isInterfaceAddress(n.Value) {
					return badLine(n, "%s is not an IP address", key)
				}
			}
		}
	}
	return nil
}

func checkVersion2(root *yaml.Node) *api.Error {
	sections := []string{"ethernets", "bonds", "bridges", "vlans"}
	if config := child(root, "config"); config != nil {
		return badLine(config, "config belongs to version 1").Allow("%s", strings.Join(sections, ", "))
	}
	if err := checkSpelling(root, sections); err != nil {
		return err
	}
	for _, name := range sections {
		section := child(root, name)
		if section == nil {
			continue
		}
		if section.Kind != yaml.MappingNode {
			return badLine(section, "%s is not a mapping of interface names", name).Do("check the indentation")
		}
		for i := 1; i < len(section.Content); i += 2 {
			if err := checkInterface(section.Content[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkSpelling refuses a key that is a known one in other case, or with its end missing.
func checkSpelling(mapping *yaml.Node, known []string) *api.Error {
	for i := 0; i < len(mapping.Content); i += 2 {
		key := mapping.Content[i]
		if near := api.Nearest(strings.ToLower(key.Value), known); near != "" && near != key.Value &&
			strings.HasPrefix(near, strings.ToLower(key.Value)) {
			return badLine(key, "unknown key %q; did you mean %q?", key.Value, near)
		}
	}
	return nil
}

func checkInterface(n *yaml.Node) *api.Error {
	if n.Kind == yaml.AliasNode {
		return nil
	}
	if n.Kind != yaml.MappingNode {
		return badLine(n, "the settings of the interface are not a mapping").Do("check the indentation")
	}
	if err := checkSpelling(n, []string{"addresses", "dhcp4", "dhcp6", "gateway4", "gateway6", "nameservers", "routes"}); err != nil {
		return err
	}
	for _, key := range []string{"dhcp4", "dhcp6"} {
		if value := child(n, key); value != nil && !isSwitch(value) {
			return badLine(value, "cloud-init would not read %s as you wrote it", key).Allow("true, false, yes or no, without quotes")
		}
	}
	for _, key := range []string{"gateway4", "gateway6"} {
		if value := child(n, key); value != nil && !isAddress(value.Value) {
			return badLine(value, "%s is not an IP address", key)
		}
	}
	if err := checkAddresses(child(n, "addresses"), isInterfaceAddress, "[192.0.2.10/24]"); err != nil {
		return err
	}
	servers := child(n, "nameservers")
	if servers != nil && servers.Kind != yaml.MappingNode {
		return badLine(servers, "nameservers is not a mapping").Allow("e.g. nameservers: {addresses: [192.0.2.1]}")
	}
	return checkAddresses(child(servers, "addresses"), isAddress, "[192.0.2.1]")
}

// isSwitch reports whether cloud-init reads a value as the boolean that it looks like. Any string counts as true.
func isSwitch(n *yaml.Node) bool {
	word := strings.ToLower(n.Value)
	if slices.Contains([]string{"true", "yes", "on", "y"}, word) {
		return true
	}
	capitalized := n.Value == word || n.Value == strings.ToUpper(word) || n.Value == strings.ToUpper(word[:1])+word[1:]
	return n.Style == 0 && capitalized && slices.Contains([]string{"false", "no", "off"}, word)
}

func checkAddresses(list *yaml.Node, valid func(string) bool, example string) *api.Error {
	if list == nil {
		return nil
	}
	if list.Kind != yaml.SequenceNode {
		return badLine(list, "addresses is not a list").Allow("e.g. %s", example)
	}
	for _, item := range list.Content {
		if item.Kind == yaml.ScalarNode && !valid(item.Value) {
			return badLine(item, "%.50q is not a valid address here", item.Value).Allow("e.g. %s", example)
		}
	}
	return nil
}

func isAddress(text string) bool {
	_, err := netip.ParseAddr(text)
	return err == nil
}

// isInterfaceAddress accepts an address with a prefix length or a netmask.
func isInterfaceAddress(text string) bool {
	address, mask, _ := strings.Cut(text, "/")
	_, err := netip.ParsePrefix(text)
	return err == nil || isAddress(address) && isAddress(mask)
}
