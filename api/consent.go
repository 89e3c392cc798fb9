package api

// HeaderAcceptDataLoss, with the value true, lets a change permanently destroy data that its request does not name.
const HeaderAcceptDataLoss = "X-Debvisor-Accept-Data-Loss"

// OptionAcceptDataLoss is the Override.Option of a refusal that HeaderAcceptDataLoss avoids. Its Details list the losses.
const OptionAcceptDataLoss = "accept_data_loss"

// RefusesDataLoss reports whether a change was refused only because its request did not accept a loss.
func (e *Error) RefusesDataLoss() bool {
	return e != nil && e.Override != nil && e.Override.Option == OptionAcceptDataLoss
}
