package vmsource

import (
	"cmp"
	"maps"
	"math"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/lazy"
)

// Limits of an OVF property's qualifiers. A list of all time zones has about 600 values.
const (
	boundsMax = 8
	valuesMax = 4096
)

var (
	// Many appliances do not mark their passwords, e.g. Ubuntu's cloud images.
	secretKey      = lazy.Regexp(`(?i)passw|passphrase|pwd|secret|token|private.?key|user.?data|(^|[._-])pass$`)
	integerType    = lazy.Regexp(`^([us]?)int(8|16|32|64|)$`)
	boundQualifier = lazy.Regexp(`(Min|Max)(Len|Value)\s*\(\s*(-?[0-9.]{1,30})\s*\)`)
	valueMap       = lazy.Regexp(`ValueMap\s*\{(.*)\}`)
	mappedValue    = lazy.Regexp(`"[^"]*"|[^\s,"]+`)
	ipQualifier    = lazy.Regexp(`^Ip\b`)
)

// ovfProperty is a setting that an appliance reads when it boots. No finding or error shows its value.
type ovfProperty struct {
	key, kind, value       string
	qualifiers             []string
	configurable, password bool
}

func (o *ovf) readProperties() error {
	if err := o.collectProperties(o.system); err != nil {
		return err
	}
	var configurable, missing []string
	for _, p := range o.properties {
		if !p.configurable {
			continue
		}
		configurable = append(configurable, p.key)
		_, given := o.options.Properties[p.key]
		choice := p.choice(given)
		o.choices.Properties = append(o.choices.Properties, choice)
		if choice.Required {
			missing = append(missing, p.key)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(o.options.Properties)) {
		if !slices.Contains(configurable, key) {
			return refuse(o.descriptor.Name, "has no property %.80q that --property can set", key).Allow("%s", choices(configurable))
		}
	}
	if len(missing) > 0 {
		return refuse(o.descriptor.Name, "requires values for the properties %s", choices(missing)).
			Do("add --property KEY=VALUE for each, or --property KEY= to leave one empty").Unless("properties", "set each property")
	}
	return o.keepProperties()
}

// collectProperties reads the properties of a VM or collection, after those of the collections around it.
func (o *ovf) collectProperties(entity *element) error {
	if entity == o.envelope {
		return nil
	}
	if err := o.collectProperties(entity.parent); err != nil {
		return err
	}
	for _, section := range entity.find("ProductSection", "PropertySection") {
		class := section.attr("class")
		instance := section.attr("instance")
		for _, e := range section.all("Property") {
			section.used = true
			if !o.applies(e) {
				e.cover()
				continue
			}
			key := strings.Trim(class+"."+e.attr("key")+"."+instance, ".")
			if e.attr("key") == "" || len(key) > api.OVFKeyLengthMax {
				return refuse(o.descriptor.Name, "has a property with the invalid key %.80q", key)
			}
			if err := o.addProperty(key, e); err != nil {
				return err
			}
		}
	}
	return nil
}

func (o *ovf) addProperty(key string, e *element) error {
	p := &ovfProperty{
		key: key, kind: strings.ToLower(cmp.Or(e.attr("type"), "string")), qualifiers: e.attrs("qualifiers"),
		value:        cmp.Or(append(e.attrs("value"), e.attr("defaultValue"))...),
		configurable: isTrue(cmp.Or(e.attr("userConfigurable"), e.attr("configurableByUser"))),
	}
	p.password = isTrue(e.attr("password")) || p.kind == "password" || p.kind == "string" && secretKey().MatchString(e.attr("key"))
	for _, v := range e.all("Value") {
		if value := cmp.Or(v.attrs("value")...); o.applies(v) {
			p.value = value
		}
	}
	if other := o.referenced(p.value); other != nil {
		p.value = other.value
		p.password = p.password || other.password
		other.password = p.password
		p.configurable = p.configurable || other.key == key && other.configurable
	} else if strings.HasPrefix(p.value, "${") && strings.HasSuffix(p.value, "}") { // vCenter would compute it, e.g. from an IP pool
		p.value = ""
		p.configurable = true
	}
	p.configurable = p.configurable || p.value == "" && len(p.qualifiers) > 0 && strings.Contains(p.qualifiers[0], "('") // likewise
	if value, given := o.options.Properties[key]; given && p.configurable {
		p.value = value
		if allowed := p.violation(); value != "" && allowed != "" {
			return refuse("--property "+key, "has an invalid value").Allow("%s", allowed)
		}
	}
	if p.kind == "boolean" && p.value != "" { // as vSphere spells it, which the scripts of appliances compare with
		p.value = map[bool]string{true: "True", false: "False"}[isTrue(p.value)]
	}
	o.properties = slices.DeleteFunc(o.properties, func(other *ovfProperty) bool { return other.key == key })
	o.properties = append(o.properties, p)
	if len(o.properties) > api.OVFPropertiesMax {
		return refuse(o.descriptor.Name, "has too many properties").Allow("at most %d", api.OVFPropertiesMax).
			Do("delete the Property elements that you do not need from the .ovf file, and its line from the .mf file")
	}
	return nil
}

// referenced returns the property that text of the form ${KEY} names, or nil.
func (o *ovf) referenced(text string) *ovfProperty {
	if !strings.HasPrefix(text, "${") {
		return nil
	}
	for _, p := range o.properties {
		if text == "${"+p.key+"}" {
			return p
		}
	}
	return nil
}

// violation describes the allowed values if the property has another.
func (p *ovfProperty) violation() string {
	if !p.hasItsType() {
		return "a value of the type " + api.CleanText(p.kind, 40)
	}
	if _, err := netip.ParseAddr(p.value); err != nil && (p.kind == "ip" || slices.ContainsFunc(p.qualifiers, ipQualifier().MatchString)) {
		return "an IP address"
	}
	if m := valueMap().FindStringSubmatch(strings.Join(p.qualifiers, " ")); m != nil {
		values := mappedValue().FindAllString(m[1], valuesMax)
		if !slices.Contains(values, p.value) && !slices.Contains(values, `"`+p.value+`"`) {
			return choices(values)
		}
	}
	if bound := p.brokenBound("Len", float64(utf8.RuneCountInString(p.value))); bound != "" {
		return bound + " characters"
	}
	if n, err := strconv.ParseFloat(p.value, 64); err == nil {
		return p.brokenBound("Value", n)
	}
	return ""
}

func (p *ovfProperty) hasItsType() bool {
	var err error
	switch m := integerType().FindStringSubmatch(p.kind); {
	case p.kind == "boolean":
		return isTrue(p.value) || isFalse(p.value)
	case strings.HasPrefix(p.kind, "real"):
		n, err := strconv.ParseFloat(p.value, 64)
		return err == nil && !math.IsNaN(n) && !math.IsInf(n, 0)
	case m != nil && m[1] == "u":
		_, err = strconv.ParseUint(p.value, 10, numberIn(m[2]))
	case m != nil:
		_, err = strconv.ParseInt(p.value, 10, numberIn(m[2]))
	}
	return err == nil
}

// brokenBound describes the bound of a kind, Len or Value, that n is beyond.
func (p *ovfProperty) brokenBound(kind string, n float64) string {
	for _, m := range boundQualifier().FindAllStringSubmatch(strings.Join(p.qualifiers, " "), boundsMax) {
		switch bound, err := strconv.ParseFloat(m[3], 64); {
		case err != nil || m[2] != kind:
		case m[1] == "Min" && n < bound:
			return "at least " + m[3]
		case m[1] == "Max" && n > bound:
			return "at most " + m[3]
		}
	}
	return ""
}

// fitProperties empties the longest defaults until the rest can be stored. It never drops a value of the user's.
func (o *ovf) fitProperties() error {
	total := 0
	for _, p := range o.properties {
		total += len(p.key) + len(p.value)
	}
	longestFirst := func(a, b *ovfProperty) int { return cmp.Compare(len(b.value), len(a.value)) }
	for _, p := range slices.SortedStableFunc(slices.Values(o.properties), longestFirst) {
		_, given := o.options.Properties[p.key]
		tooLong := total > api.OVFEnvironmentMax || p.password && len(p.value) > api.SecretValueMax
		if given || !tooLong {
			continue
		}
		o.Note(Dropped, "value of property "+p.key, "has %d bytes, but all properties can have %s, and a secret one %s; "+
			"if the appliance needs it, copy it from the .ovf file into the guest",
			len(p.value), api.FormatSize(api.OVFEnvironmentMax), api.FormatSize(api.SecretValueMax))
		total -= len(p.value)
		p.value = ""
	}
	if total > api.OVFEnvironmentMax {
		return refuse(o.descriptor.Name, "would have %d bytes of properties", total).Allow("at most %d", api.OVFEnvironmentMax).
			Do("shorten the values of --property and --property-file").Unless("properties", "shorten the values of the properties")
	}
	return nil
}

func (o *ovf) keepProperties() error {
	if err := o.fitProperties(); err != nil {
		return err
	}
	groups := map[string][]string{}
	for _, p := range o.properties {
		if p.password && p.value != "" {
			o.Passwords[p.key] = p.value
		} else {
			o.VM.OVFProperties = append(o.VM.OVFProperties, api.OVFProperty{Key: p.key, Value: p.value})
		}
		group := "default; change with --property KEY=VALUE: "
		switch _, given := o.options.Properties[p.key]; {
		case given:
			group = "as requested: "
		case !p.configurable:
			group = "fixed: "
		case p.value == "":
			group = "empty; set with --property KEY=VALUE: "
		}
		groups[group] = append(groups[group], p.key)
	}
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		o.noteList(Kept, "OVF properties", group, groups[group])
	}
	if transport := o.hardware.attr("transport"); len(o.properties) > 0 && !oneOf("iso", strings.Fields(transport)...) {
		o.Note(Changed, "OVF environment", "is on a CD-ROM, which the appliance does not declare that it reads; "+
			"if it only asks VMware Tools, configure it in the console")
	}
	return nil
}
