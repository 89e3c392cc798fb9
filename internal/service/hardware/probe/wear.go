package probe

import (
	"fmt"
	"math"
)

const (
	// The place of the Percentage Used Endurance Indicator in the ATA device statistics.
	endurancePage   = 7
	enduranceOffset = 8
	enduranceMax    = 255 // 255 % or more, but some disks report it from their first day

	normalizedUnset = 253 // like 0, the value of an attribute that the disk does not maintain
	micronLifetime  = 202 // the raw value of this attribute is the wear, and its normalized value wraps below 0
	wearTolerance   = 3   // percentage points by which two figures may differ and still agree
)

// ataLifeLeft has the IDs of the attributes whose normalized value usually falls from 100 as an SSD wears.
var ataLifeLeft = map[string]int{
	"Wear_Leveling_Count": 177, "Percent_Lifetime_Remain": micronLifetime, "Percent_Lifetime_Used": micronLifetime,
	"SSD_Life_Left": 231, "SSD_Life_Left_Perc": 231, "Media_Wearout_Indicator": 233,
	"Percent_Life_Remaining": 245, "Drive_Life_Remaining%": 245,
}

type statisticsPage struct {
	Number int
	Table  []struct {
		Offset int
		Value  int64
		Flags  struct{ Valid bool }
	}
}

// wear is the used part of the rated endurance.
type wear struct {
	percent  int
	standard *int   // the last usable figure of the ATA device statistics
	doubt    string // names a figure that is out of range
}

// wearSince takes the highest of all figures, including those of the last reading.
func (s *smartData) wearSince(last wear) wear {
	w := wear{percent: max(last.percent, s.NVMe.Wear, s.SCSIWear), standard: last.standard}
	standard, reported := s.standardWear()
	if standard >= enduranceMax {
		w.doubt = fmt.Sprintf("its endurance indicator is %d", standard)
	} else if reported {
		w.standard = &standard
		w.percent = max(w.percent, standard)
	}
	for _, a := range s.ATA.Table {
		if id, listed := ataLifeLeft[a.Name]; listed && id == a.ID {
			w.add(a)
		}
	}
	return w
}

func (s *smartData) standardWear() (percent int, reported bool) {
	for _, page := range s.Statistics.Pages {
		for _, row := range page.Table {
			if page.Number == endurancePage && row.Offset == enduranceOffset && row.Flags.Valid {
				return int(row.Value), true
			}
		}
	}
	return 0, false
}

func (w *wear) add(a ataAttribute) {
	raw := int(a.raw())
	switch {
	case a.ID == micronLifetime && raw <= enduranceMax && (100-raw)&math.MaxUint8 == a.Value:
		w.percent = max(w.percent, raw)
	case a.Value == 0 || a.Value == normalizedUnset:
	case a.Value > 100:
		w.doubt = fmt.Sprintf("%s is %d", a.Name, a.Value)
	case w.confirms(a.Value) && w.confirms(100-raw): // it counts up, and the raw value is the life that is left
		w.percent = max(w.percent, a.Value)
	default:
		w.percent = max(w.percent, 100-a.Value)
	}
}

// confirms reports whether the standard figure agrees with another.
func (w *wear) confirms(percent int) bool {
	return w.standard != nil && max(percent-*w.standard, *w.standard-percent) <= wearTolerance
}
