package httpd

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

type sharedImages struct {
	Items []api.Image `json:"items"`
}

func (x *exchange) listSharedImages(*catalogInput) error {
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	list := sharedImages{Items: []api.Image{}}
	for image := range fsm.SharedImages(view, x.tenant) {
		if !x.sees(api.KindImage, api.Key(x.tenant, image.Name)) {
			continue
		}
		shown := *image
		shown.URL, _, _ = strings.Cut(image.URL, "?") // a query may hold an access token
		shown.Checksum, _, _ = strings.Cut(image.Checksum, "?")
		list.Items = append(list.Items, shown)
	}
	x.index(view.Index())
	return x.answer(http.StatusOK, list)
}

// readableImage is imageOf, and also finds a shared image.
func (x *exchange) readableImage(name string) (*api.Image, error) {
	image, err := x.imageOf(name)
	if api.CodeOf(err) == api.CodeNotFound {
		if shared := fsm.ImageFor(x.s.cfg.Cluster.State().Read(), x.tenant, name); shared != nil {
			return shared, nil
		}
	}
	return image, err
}

// mayChangeShared lets only cluster admins share an image, or change or delete one that is shared at the given revision.
func (x *exchange) mayChangeShared(tenant, name string, revision uint64, shares bool) error {
	if x.who.admin() {
		return nil
	}
	view, err := x.hear(revision)
	if err != nil {
		return err
	}
	key := api.Key(cmp.Or(tenant, api.DefaultTenant), name)
	have := fsm.Images.Get(view, key)
	if !shares && (have == nil || !have.Shared || revision == 0) {
		return nil
	}
	if x.who.region != nil && shares && have != nil && have.Shared { // a synced copy that an admin has shared here
		return nil
	}
	return api.Errorf(api.CodeForbidden, "only a cluster admin can share an image, or change or delete a shared one").
		On(api.KindImage, key).Do("ask a cluster admin")
}
