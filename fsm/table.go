package fsm

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"iter"
	"reflect"
	"strings"
	"time"

	"github.com/hashicorp/go-memdb"

	"github.com/debvisor/debvisor/api"
)

const indexID = "id"

// Reader is a View or, inside a command, the *Tx.
type Reader interface {
	ClusterVersion() uint32
	reader() *memdb.Txn
	row(table, key string) any
	counted(what string) int
	used(tenant string) api.Usage
}

// object ties a struct to the methods of its pointer.
type object[T any] interface {
	*T
	api.Object
}

// Row is one stored object with what is derived from it once: its JSON and
// its share of the state hash.
type row[T any] struct {
	value T
	rowHead
}

// rowHead is the part of a row that is the same for all kinds.
type rowHead struct {
	key  string
	json []byte
	hash api.Hash
}

func (r *row[T]) object() api.Object { return any(&r.value).(api.Object) }

func (r *rowHead) head() *rowHead { return r }

// anyRow is a row of any kind.
type anyRow interface {
	object() api.Object
	head() *rowHead
}

// Table is the typed access to the rows of one kind. Tables are declared in
// kinds.go and hold no rows themselves.
type Table[T any, P object[T]] struct {
	*tableSchema[T] // a pointer, because every call copies the table
}

type tableSchema[T any] struct {
	base untypedTable // not embedded: the compiler would generate a wrapper of each of its methods for every kind
	key  func(*T) string

	// The writes are fields, because every package that reads a table compiles all methods of its type again.
	put      func(tx *Tx, v T) *T
	putAgain func(tx *Tx, v T) *T
	applyPut func(tx *Tx, v T) (any, *api.Error)
	delete   func(tx *Tx, key string)
}

// tableWriter is an untypedTable. Its writes use other tables, so naming them directly would be an initialization cycle.
type tableWriter interface {
	store(tx *Tx, r anyRow) api.Object
	storeAgain(tx *Tx, r anyRow) api.Object
	checkedPut(tx *Tx, after api.Object) (any, *api.Error)
	delete(tx *Tx, key string)
}

// untypedTable does the work of a Table. The compiler copies each method of Table for every kind,
// so those only convert types.
type untypedTable struct {
	declaration
	kind        string
	edits       bool
	tenantScope bool
	hasOwner    bool

	rowType reflect.Type
	newRow  func(from api.Object) anyRow                      // with a copy of the object; nil: with a zero value
	check   func(tx *Tx, before, after api.Object) *api.Error // runs the kind's rule, if it has one
}

func (t Table[T, P]) untyped() *untypedTable { return &t.base }

// rule is what a user's put (after set) and delete (after nil) of a kind must
// pass. It sees the other rows, may fill in fields of after that the kernel
// derives, and may write other rows.
type rule[T any] func(tx *Tx, before, after *T) *api.Error

type index struct {
	name   string
	values func(object any) []string
}

// option configures a table at its declaration.
type option[T any] func(*declaration)

type declaration struct {
	indexes    []index
	since      uint32
	references []reference
}

// indexed adds a secondary index over any number of values of a row.
func indexed[T any](name string, values func(*T) []string) option[T] {
	i := index{name, func(object any) []string { return values(object.(*T)) }}
	return func(d *declaration) { d.indexes = append(d.indexes, i) }
}

// IndexObjectID names the index that finds a node, image, volume or VM by its ID, for Table.By.
const IndexObjectID = "id_of"

// since declares the cluster version of a table that the API does not show. The others take it from their api.Kind.
func since[T any](version uint32) option[T] {
	return func(d *declaration) { d.since = version }
}

func table[T any, P object[T]](kind string, options ...option[T]) Table[T, P] {
	t := &tableSchema[T]{}
	t.base.describe(kind, reflect.TypeFor[T]())
	t.key = func(v *T) string { return t.base.keyOf(P(v)) }
	var writer tableWriter = &t.base
	t.put = func(tx *Tx, v T) *T { return writer.store(tx, &row[T]{value: v}).(P) }
	t.putAgain = func(tx *Tx, v T) *T { return writer.storeAgain(tx, &row[T]{value: v}).(P) }
	t.applyPut = func(tx *Tx, v T) (any, *api.Error) { return writer.checkedPut(tx, P(&v)) }
	t.delete = writer.delete
	t.base.newRow = func(from api.Object) anyRow {
		r := &row[T]{}
		if from != nil {
			r.value = *from.(P)
		}
		return r
	}
	t.base.check = func(tx *Tx, before, after api.Object) *api.Error {
		r, ok := tx.b.registry.rules[kind].(rule[T])
		if !ok {
			return nil
		}
		typedBefore, _ := before.(P) // nil stays nil
		typedAfter, _ := after.(P)
		return r(tx, typedBefore, typedAfter)
	}
	for _, o := range options {
		o(&t.base.declaration)
	}
	return Table[T, P]{t}
}

// describe fills in what follows from the api.Kind.
func (t *untypedTable) describe(kind string, rowType reflect.Type) {
	k, _ := api.LookupKind(kind)
	*t = untypedTable{kind: kind, rowType: rowType, edits: k.UserEdits, tenantScope: k.TenantScope, hasOwner: k.HasOwner()}
	t.since = max(k.Since, VersionMin)
}

func (t *untypedTable) keyOf(o api.Object) string {
	m := o.Head()
	if t.tenantScope {
		return api.Key(m.Tenant, m.Name)
	}
	return m.Name
}

// find returns the object of that key, or nil.
func (t *untypedTable) find(r Reader, key string) api.Object {
	raw := r.row(t.kind, key)
	if raw == nil {
		return nil
	}
	return raw.(anyRow).object()
}

// Kind is the kind's name.
func (t Table[T, P]) Kind() string { return t.base.kind }

// Get returns the row of that key, or nil. It must not be written into.
func (t Table[T, P]) Get(r Reader, key string) *T {
	raw := r.row(t.base.kind, key)
	if raw == nil {
		return nil
	}
	return &raw.(*row[T]).value
}

// JSON returns the encoding of the row of that key, made when it was written,
// or nil. It must not be written into.
func (t Table[T, P]) JSON(r Reader, key string) json.RawMessage {
	raw := r.row(t.base.kind, key)
	if raw == nil {
		return nil
	}
	return raw.(*row[T]).json
}

// All yields the rows in the order of their keys.
func (t Table[T, P]) All(r Reader) iter.Seq[*T] {
	return t.scan(r, indexID+"_prefix", "")
}

// Prefix yields the rows whose key begins with prefix, in order; "tenant/"
// yields what belongs to a tenant.
func (t Table[T, P]) Prefix(r Reader, prefix string) iter.Seq[*T] {
	return t.scan(r, indexID+"_prefix", prefix)
}

// By yields the rows that have value in the index of that name, in the order
// of their keys.
func (t Table[T, P]) By(r Reader, index, value string) iter.Seq[*T] {
	return t.scan(r, index, value)
}

func (t Table[T, P]) scan(r Reader, index, value string) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		it := t.base.search(r, index, value)
		for raw := it.Next(); raw != nil; raw = it.Next() {
			if !yield(&raw.(*row[T]).value) {
				return
			}
		}
	}
}

func (t *untypedTable) search(r Reader, index, value string) rowIterator {
	return withoutHidden(r, t.kind, t.searchStored(r, index, value))
}

// searchStored skips the index of an empty table: each change looks at the tables of many services, and most are unused.
func (t *untypedTable) searchStored(r Reader, index, value string) rowIterator {
	if unnamable(value) || r.counted(t.kind) == 0 {
		return noRows{}
	}
	it, err := r.reader().Get(t.kind, index, value)
	if err != nil {
		panic(fmt.Sprintf("index %s of %s: %v", index, t.kind, err)) // an index that kinds.go does not declare
	}
	if tx, ok := r.(*Tx); ok && tx.b.observe != nil {
		return tx.b.observe(t.kind, it)
	}
	return it
}

// rowIterator returns rows, and then nil.
type rowIterator interface{ Next() any }

type noRows struct{}

// Next implements rowIterator.
func (noRows) Next() any { return nil }

// After yields the encodings of rows whose key is greater than key, in order,
// for pages. The key of each comes with it.
func (t Table[T, P]) After(r Reader, key string) iter.Seq2[string, json.RawMessage] {
	return t.base.after(r, key)
}

func (t *untypedTable) after(r Reader, key string) iter.Seq2[string, json.RawMessage] {
	return func(yield func(string, json.RawMessage) bool) {
		if unnamable(key) {
			return
		}
		stored, err := r.reader().LowerBound(t.kind, indexID, key)
		if err != nil {
			panic(err)
		}
		it := withoutHidden(r, t.kind, stored)
		for raw := it.Next(); raw != nil; raw = it.Next() {
			row := raw.(anyRow).head()
			if row.key > key && !yield(row.key, row.json) {
				return
			}
		}
	}
}

// Len is how many rows there are. It is known without looking at them, so the backups of a deleted store count until their removal.
func (t Table[T, P]) Len(r Reader) int { return r.counted(t.base.kind) }

// Ordered yields the rows that have a value in the index of that name, in the
// order of the values.
func (t Table[T, P]) Ordered(r Reader, index string) iter.Seq[*T] {
	return t.scan(r, index+"_prefix", "")
}

// moment is a time as an index orders it.
func moment(at time.Time) []string {
	return []string{at.UTC().Format("20060102150405.000000000")}
}

// Watch returns a channel that closes when any row of the kind is written
// after the view was taken, or when the state is restored.
func (t Table[T, P]) Watch(v *View) <-chan struct{} {
	return t.base.watch(v)
}

func (t *untypedTable) watch(v *View) <-chan struct{} {
	it, err := v.txn.Get(t.kind, indexID+"_prefix", "")
	if err != nil {
		panic(err)
	}
	return it.WatchCh()
}

// WatchKey is Watch for the row of one key.
func (t Table[T, P]) WatchKey(v *View, key string) <-chan struct{} {
	return t.base.watchKey(v, key)
}

func (t *untypedTable) watchKey(v *View, key string) <-chan struct{} {
	if unnamable(key) {
		return t.watch(v)
	}
	ch, _, err := v.txn.FirstWatch(t.kind, indexID, key)
	if err != nil {
		panic(err)
	}
	return ch
}

// seal validates nothing: it encodes the value of a row and digests it.
func (t *untypedTable) seal(sealed anyRow) {
	r := sealed.head()
	r.key = t.keyOf(sealed.object())
	encoded, err := json.Marshal(sealed.object())
	if err != nil {
		panic(fmt.Sprintf("encode %s/%s: %v", t.kind, r.key, err)) // a type that cannot be encoded: a bug in api
	}
	r.json = encoded
	r.hash = rowHash(t.kind, r.key, encoded)
}

func rowHash(kind, key string, encoded []byte) api.Hash {
	h := sha256.New()
	h.Write([]byte(kind + "/" + key + "\x00"))
	h.Write(encoded)
	return api.Hash(h.Sum(nil))
}

func (t *untypedTable) schema() *memdb.TableSchema {
	s := &memdb.TableSchema{Name: t.kind, Indexes: map[string]*memdb.IndexSchema{
		indexID: {Name: indexID, Unique: true, Indexer: keyIndexer{func(raw any) string { return raw.(anyRow).head().key }}},
	}}
	for _, i := range t.indexes {
		s.Indexes[i.name] = &memdb.IndexSchema{Name: i.name, AllowMissing: true, Indexer: valuesIndexer{func(raw any) []string {
			return i.values(raw.(anyRow).object())
		}}}
	}
	return s
}

// abandon writes to and then empties the table of a store that Restore
// replaced, so that whoever watches any part of it wakes up.
func (t *untypedTable) abandon(txn *memdb.Txn) error {
	r := t.newRow(nil)
	r.head().key = "\x01"
	if err := txn.Insert(t.kind, r); err != nil {
		return err
	}
	_, err := txn.DeleteAll(t.kind, indexID+"_prefix", "")
	return err
}

func (t *untypedTable) rowsOf(txn *memdb.Txn) iter.Seq2[string, anyRow] {
	return func(yield func(string, anyRow) bool) {
		it, err := txn.Get(t.kind, indexID+"_prefix", "")
		if err != nil {
			panic(err)
		}
		for raw := it.Next(); raw != nil; raw = it.Next() {
			r := raw.(anyRow)
			if !yield(r.head().key, r) {
				return
			}
		}
	}
}

// decodeRow reads a row of a snapshot. The encoding is kept as it was written,
// so that the state hash does not depend on the binary that restores it. The row keeps raw.
func (t *untypedTable) decodeRow(decoder *strict, raw []byte) (anyRow, error) {
	r := t.newRow(nil)
	if err := decoder.decode(raw, r.object()); err != nil {
		return nil, fmt.Errorf("row of %s: %w", t.kind, err)
	}
	key := t.keyOf(r.object())
	*r.head() = rowHead{key: key, json: raw, hash: rowHash(t.kind, key, raw)}
	return r, nil
}

// keyIndexer is the unique index over the key.
type keyIndexer struct{ key func(any) string }

// FromObject implements memdb.SingleIndexer.
func (k keyIndexer) FromObject(raw any) (bool, []byte, error) {
	return true, terminated(k.key(raw)), nil
}

// FromArgs implements memdb.Indexer.
func (k keyIndexer) FromArgs(args ...any) ([]byte, error) { return terminatedArg(args) }

// PrefixFromArgs implements memdb.PrefixIndexer.
func (k keyIndexer) PrefixFromArgs(args ...any) ([]byte, error) {
	b, err := terminatedArg(args)
	if err != nil {
		return nil, err
	}
	return b[:len(b)-1], nil
}

// valuesIndexer is a secondary index.
type valuesIndexer struct{ values func(any) []string }

// FromObject implements memdb.MultiIndexer.
func (v valuesIndexer) FromObject(raw any) (bool, [][]byte, error) {
	var out [][]byte
	for _, s := range v.values(raw) {
		if s != "" {
			out = append(out, terminated(s))
		}
	}
	return len(out) > 0, out, nil
}

// FromArgs implements memdb.Indexer.
func (v valuesIndexer) FromArgs(args ...any) ([]byte, error) { return terminatedArg(args) }

// PrefixFromArgs implements memdb.PrefixIndexer.
func (v valuesIndexer) PrefixFromArgs(args ...any) ([]byte, error) {
	return keyIndexer{}.PrefixFromArgs(args...)
}

// unnamable reports whether no row can have s as a key or indexed value: it
// holds the NUL that ends values in an index. Anybody can send it, in any name.
func unnamable(s string) bool { return strings.ContainsRune(s, 0) }

// terminated ends a value with NUL, so that no value is the prefix of another.
func terminated(s string) []byte { return append([]byte(s), 0) }

func terminatedArg(args []any) ([]byte, error) {
	if len(args) != 1 {
		return nil, fmt.Errorf("an index takes one value, got %d", len(args))
	}
	s, ok := args[0].(string)
	if !ok || unnamable(s) {
		return nil, fmt.Errorf("an index takes a string without NUL, got %T", args[0])
	}
	return terminated(s), nil
}
