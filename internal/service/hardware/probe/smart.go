package probe

import (
	"encoding/json"
	"fmt"

	"github.com/debvisor/debvisor/api"
)

const (
	wearPercentMax = 90
	remappedMax    = 50 // healthy disks remap a few sectors in their life
)

// smartData is the part of the output of smartctl --json that shows a failure.
type smartData struct {
	Program struct {
		Exit     int `json:"exit_status"`
		Messages []struct{ String string }
	} `json:"smartctl"`
	Model  string      `json:"model_name"`
	Serial string      `json:"serial_number"`
	Status smartResult `json:"smart_status"`

	ATA        struct{ Table []ataAttribute }   `json:"ata_smart_attributes"`
	Statistics struct{ Pages []statisticsPage } `json:"ata_device_statistics"`
	SelfTests  struct {
		Standard struct {
			Errors   int `json:"error_count_total"`
			Outdated int `json:"error_count_outdated"` // by a later extended test that passed
		}
	} `json:"ata_smart_self_test_log"`
	NVMe struct {
		Warning     int     `json:"critical_warning"`
		Wear        int     `json:"percentage_used"`
		MediaErrors float64 `json:"media_errors"` // has 128 bits
	} `json:"nvme_smart_health_information_log"`
	SCSIWear    int                                        `json:"scsi_percentage_used_endurance_indicator"`
	SCSIDefects float64                                    `json:"scsi_grown_defect_list"`
	SCSIErrors  struct{ Read, Write, Verify scsiCounters } `json:"scsi_error_counter_log"`
}

type smartResult struct{ Passed *bool }

type scsiCounters struct {
	Uncorrected float64 `json:"total_uncorrected_errors"`
}

type ataAttribute struct {
	ID         int
	Name       string
	Value      int
	WhenFailed string `json:"when_failed"`
	Raw        struct{ String string }
}

// raw is the first number in the raw value, which can pack several counters.
func (a ataAttribute) raw() (number float64) {
	_, _ = fmt.Sscan(a.Raw.String, &number) // other text counts as 0
	return number
}

// Vendors reuse IDs, so attributes are recognized by the names in smartctl's drive database.
var (
	// ataLimits has the raw value from which an attribute fails.
	ataLimits = map[string]float64{
		"Current_Pending_Sector": 1, "Pending_Sector_Count": 1,
		"Current_Pending_ECC_Cnt": 2, // healthy disks alternate between 0 and 1

		"Offline_Uncorrectable": 1, "Reported_Uncorrect": 1, "Reported_Uncorr_Errors": 1, "Uncor_Read_Error_Ct": 1,
		"Uncorrectable_ECC_Ct": 1, "Uncorrectable_Error_Cnt": 1, "Uncorrectable_Sector_Ct": 1, "Uncorrectable_Sectors": 1,

		"Reallocated_Sector_Ct": remappedMax, "Reallocated_Block_Count": remappedMax, "Reallocate_NAND_Blk_Cnt": remappedMax,
		"Realloc_Flash_Blocks_Ct": remappedMax, "Retired_Block_Count": remappedMax,
	}
	// nvmeWarnings are the bits of Critical Warning in the NVMe health log.
	nvmeWarnings = []string{"spare blocks are low", "its temperature is out of range", "its reliability is degraded",
		"it is read-only", "its power loss protection has failed"}
)

// parseSMART returns no status for output that it does not understand.
func parseSMART(output []byte) *smartData {
	var data smartData
	if json.Unmarshal(output, &data) != nil {
		return &smartData{}
	}
	return &data
}

// judge does not rely on the disk's own assessment alone, which often passes until the disk is dead.
func (s *smartData) judge(name string, worn wear, failure error) api.HardwareComponent {
	problems := s.problems(worn)
	switch {
	case len(problems) == 0 && worn.doubt != "":
		return unknown(api.ComponentDisk, name, "its wear is unknown: "+worn.doubt)
	case len(problems) > 0 || s.Status.Passed != nil:
		healthy := "SMART reports no problem"
		if worn.percent > 0 {
			healthy += fmt.Sprintf(", %d%% worn", worn.percent)
		}
		return verdict(api.ComponentDisk, name, healthy, problems)
	case len(s.Program.Messages) > 0:
		return unknown(api.ComponentDisk, name, s.Program.Messages[0].String)
	case failure != nil && s.Program.Exit == 0:
		return unknown(api.ComponentDisk, name, failure)
	}
	return unknown(api.ComponentDisk, name, "it reports no SMART status; SMART may be disabled, or hidden by a RAID controller")
}

func (s *smartData) problems(worn wear) (found []string) {
	count := func(what string, value, limit float64) {
		if value >= limit {
			found = append(found, fmt.Sprintf("%s: %.0f", what, value))
		}
	}
	if s.Status.Passed != nil && !*s.Status.Passed {
		found = append(found, "its SMART health check has failed")
	}
	for bit, text := range nvmeWarnings {
		if s.NVMe.Warning&(1<<bit) != 0 {
			found = append(found, text)
		}
	}
	if worn.percent >= wearPercentMax {
		found = append(found, fmt.Sprintf("%d%% worn", worn.percent))
	}
	for _, a := range s.ATA.Table {
		if a.WhenFailed == "now" {
			found = append(found, a.Name+" has reached its threshold")
		} else if limit := ataLimits[a.Name]; limit > 0 {
			count(a.Name, a.raw(), limit)
		}
	}
	scsi := s.SCSIErrors
	count("failed self-tests", float64(s.SelfTests.Standard.Errors-s.SelfTests.Standard.Outdated), 1)
	count("media errors", s.NVMe.MediaErrors, 1)
	count("uncorrected errors", scsi.Read.Uncorrected+scsi.Write.Uncorrected+scsi.Verify.Uncorrected, 1)
	count("grown defects", s.SCSIDefects, remappedMax)
	return found
}
