package remote

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/coder/websocket"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource"
)

// Serve sends a request, and then serves files until the import ends. It calls watch with each plan and progress.
func Serve(ctx context.Context, conn *websocket.Conn, request Request, files vmsource.MapFS, watch func(Message)) (*Result, error) {
	defer func() { _ = conn.CloseNow() }()
	conn.SetReadLimit(MessageBytesMax)
	if err := sendJSON(ctx, conn, request); err != nil {
		return nil, err
	}
	buffer := make([]byte, ReadBytesMax)
	for {
		_, raw, err := conn.Read(ctx)
		if err != nil {
			return nil, lost(err)
		}
		var m Message
		if err := json.Unmarshal(raw, &m); err != nil {
			return nil, fmt.Errorf("decode the node's message: %w", err)
		}
		switch {
		case m.Error != nil:
			return nil, m.Error
		case m.Done != nil:
			return m.Done, nil
		case m.Read != nil:
			err = serveRead(ctx, conn, files[m.Read.File], m.Read, buffer)
		case m.Map != nil:
			err = serveMap(ctx, conn, files[m.Map.File], m.Map)
		case m.Next != nil:
			err = serveNext(ctx, conn, files[m.Next.File], m.Next, buffer)
		default:
			watch(m)
		}
		if err != nil {
			return nil, err
		}
	}
}

func notOffered(r *Range) error {
	return api.Errorf(api.CodeForbidden, "the node asked for data of %.255q that is not part of the source", r.File).
		Do("use the same release of debvisor as the cluster")
}

func serveRead(ctx context.Context, conn *websocket.Conn, f vmsource.Content, r *Range, buffer []byte) error {
	if f == nil || r.Offset < 0 || r.Length < 0 || r.Length > min(ReadBytesMax, f.Size()-r.Offset) {
		return notOffered(r)
	}
	p := buffer[:r.Length]
	if n, err := f.ReadAt(p, r.Offset); n < len(p) {
		return fmt.Errorf("read %s: %w", r.File, err)
	}
	return lost(conn.Write(ctx, websocket.MessageBinary, p))
}

func serveMap(ctx context.Context, conn *websocket.Conn, f vmsource.Content, r *Range) error {
	sparse, ok := f.(vmsource.Sparse)
	if !ok || r.Offset < 0 {
		return notOffered(r)
	}
	ranges := [][2]int64{}
	for offset := r.Offset; offset < f.Size() && len(ranges) < RangesMax; {
		start, end, err := sparse.NextData(offset)
		if err != nil {
			return fmt.Errorf("read %s: %w", r.File, err)
		}
		if start >= f.Size() {
			break
		}
		ranges = append(ranges, [2]int64{start, end})
		offset = end
	}
	return sendJSON(ctx, conn, ranges)
}
