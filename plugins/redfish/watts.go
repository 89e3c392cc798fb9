package redfish

import (
	"context"
	"net/http"

	"github.com/debvisor/debvisor/api"
)

// chassisMax is how many chassis of a machine are searched for a power reading.
const chassisMax = 4

// Watts returns the power that the machine's chassis draws: PowerWatts of its EnvironmentMetrics, or else PowerConsumedWatts of the
// deprecated Power. After the first success it costs one request. It is not safe for concurrent use. Errors are those of plugins.Board.
func (b *Board) Watts(ctx context.Context) (float64, error) {
	if path := b.wattsPath; path != "" {
		return b.readWatts(ctx, path)
	}
	s, err := b.read(ctx)
	if err != nil {
		return 0, err
	}
	err = noReading()
	for _, member := range s.Links.Chassis[:min(len(s.Links.Chassis), chassisMax)] {
		var chassis struct{ EnvironmentMetrics, Power link }
		if err := b.call(ctx, http.MethodGet, member.ID, nil, &chassis); err != nil {
			return 0, err
		}
		for _, path := range []string{chassis.EnvironmentMetrics.ID, chassis.Power.ID} {
			if path == "" {
				continue
			}
			var watts float64
			if watts, err = b.readWatts(ctx, path); err == nil {
				return watts, nil
			}
		}
	}
	return 0, err
}

// readWatts reads either form, and remembers the path if it has a reading. A running machine cannot draw 0 W.
func (b *Board) readWatts(ctx context.Context, path string) (float64, error) {
	var in struct {
		PowerWatts   struct{ Reading float64 }
		PowerControl []struct{ PowerConsumedWatts float64 }
	}
	b.wattsPath = ""
	if err := b.call(ctx, http.MethodGet, path, nil, &in); err != nil {
		return 0, err
	}
	watts := in.PowerWatts.Reading
	if len(in.PowerControl) > 0 { // the first is the whole chassis
		watts = in.PowerControl[0].PowerConsumedWatts
	}
	if watts <= 0 || watts > api.WattsMax {
		return 0, noReading()
	}
	b.wattsPath = path
	return watts, nil
}

func noReading() error {
	return api.Errorf(api.CodeInvalid, "the BMC reports no power reading for the host's chassis")
}
