package archtest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

// The dashboard is validated against Grafana's own types. Then mistakes are injected, to show that
// the validation finds them.
func TestDashboardMatchesGrafanaSchema(t *testing.T) {
	text := readFile(t, "examples/monitoring/dashboard.json")
	g := readGrafana(t)
	for _, problem := range g.problems(t, text) {
		t.Error(problem)
	}
	for _, mistake := range []struct{ old, new, found string }{
		{`"graphTooltip"`, `"graphToolTip"`, `no field "graphToolTip"`},
		{`"noValue"`, `"novalue"`, `no field "novalue"`},
		{`"legendFormat"`, `"legend"`, `no field "legend"`},
		{`"showLegend"`, `"show"`, `no field "show"`},
		{`"textMode"`, `"legend"`, `no field "legend"`}, // which other panels have
		{`"displayMode": "list"`, `"displayMode": "lines"`, `"lines" is not a`},
		{`"mode": "absolute"`, `"mode": "relative"`, `"relative" is not a`},
		{`"unit": "bytes"`, `"unit": "byte"`, `"byte" is not a`},
		{`"min": 0`, `"min": "0"`, `"0" is not a`},
		{`"type": "timeseries"`, `"type": "time-series"`, `no panels of type "time-series"`},
		{`"y": 1,`, `"y": 0,`, `overlap`},
		{`"w": 24,`, `"w": 25,`, `beyond the right edge`},
		{`"name": "datasource"`, `"name": "source"`, `no variable "datasource"`},
	} {
		edited := strings.Replace(text, mistake.old, mistake.new, 1)
		if problems := strings.Join(g.problems(t, edited), "\n"); !strings.Contains(problems, mistake.found) {
			t.Errorf("with %s for %s it finds %q, want %q", mistake.new, mistake.old, problems, mistake.found)
		}
	}
}

// grafana has the Go types that Grafana publishes for its dashboards, by package. Only their
// source is read, so the product doesn't depend on them.
type grafana struct {
	dir      string
	packages map[string]*types.Package
}

const grafanaModule = "github.com/grafana/grafana-foundation-sdk/go/"

func readGrafana(t *testing.T) *grafana {
	download := exec.Command("go", "mod", "download", "-json")
	download.Dir = "../../tests/tools/grafana"
	out, err := download.Output()
	var module struct{ Dir, Error string }
	if json.Unmarshal(out, &module) != nil || err != nil {
		if os.Getenv("CI") == "" {
			t.Skipf("Grafana's types are unavailable: %v %s", err, module.Error)
		}
		t.Fatalf("go mod download: %v %s", err, module.Error)
	}
	return &grafana{dir: module.Dir, packages: map[string]*types.Package{}}
}

// Import returns the types of a package. Those of the standard library stay unknown.
func (g *grafana) Import(name string) (*types.Package, error) {
	if p := g.packages[name]; p != nil {
		return p, nil
	}
	p := types.NewPackage(name, path.Base(name))
	if inside, ok := strings.CutPrefix(name, grafanaModule); ok {
		set := token.NewFileSet()
		file, err := parser.ParseFile(set, filepath.Join(g.dir, inside, "types_gen.go"), nil, parser.SkipObjectResolution)
		if err == nil {
			ignore := func(error) {} // errors caused by the unknown types
			p, _ = (&types.Config{Importer: g, IgnoreFuncBodies: true, Error: ignore}).Check(name, set, []*ast.File{file}, nil)
		}
	}
	p.MarkComplete()
	g.packages[name] = p
	return p, nil
}

// lookup returns a type of Grafana's, or nil.
func (g *grafana) lookup(pkg, name string) types.Type {
	p, _ := g.Import(grafanaModule + pkg)
	if o := p.Scope().Lookup(name); o != nil {
		return o.Type()
	}
	return nil
}

func (g *grafana) problems(t *testing.T, text string) []string {
	var d map[string]any
	if err := json.Unmarshal([]byte(text), &d); err != nil {
		t.Fatal(err)
	}
	out := g.check("dashboard", d, g.lookup("dashboard", "Dashboard"), "")
	out = append(out, checkGrid(d["panels"].([]any))...)
	variables := map[any]bool{}
	for _, v := range d["templating"].(map[string]any)["list"].([]any) {
		variables[v.(map[string]any)["name"]] = true
	}
	for _, v := range regexp.MustCompile(`\$\{?([a-z]\w*)`).FindAllStringSubmatch(text, -1) {
		if !variables[v[1]] {
			out = append(out, fmt.Sprintf("no variable %q", v[1]))
		}
	}
	return out
}

// checkGrid finds panels that overlap or exceed the grid.
func checkGrid(panels []any) (out []string) {
	taken := map[[2]float64]any{}
	for _, p := range panels {
		title := p.(map[string]any)["title"]
		pos := p.(map[string]any)["gridPos"].(map[string]any)
		x, y := pos["x"].(float64), pos["y"].(float64)
		w, h := pos["w"].(float64), pos["h"].(float64)
		if x+w > 24 {
			out = append(out, fmt.Sprintf("%q goes beyond the right edge", title))
		}
		for i := range int(w * h) {
			cell := [2]float64{x + float64(i%int(w)), y + float64(i/int(w))}
			if other := taken[cell]; other != nil {
				out = append(out, fmt.Sprintf("%q and %q overlap", other, title))
				break
			}
			taken[cell] = title
		}
	}
	return out
}

// check validates a value against its type. A panel has the options of the plugin that draws it.
func (g *grafana) check(at string, value any, want types.Type, plugin string) (out []string) {
	wrong := []string{fmt.Sprintf("%s: %#v is not a %s", at, value, want)}
	switch u := want.Underlying().(type) {
	case *types.Pointer:
		if value != nil {
			return g.check(at, value, u.Elem(), plugin)
		}
	case *types.Basic:
		if !g.isOf(value, want) {
			return wrong
		}
	case *types.Slice:
		list, ok := value.([]any)
		if !ok {
			return wrong
		}
		for i, v := range list {
			out = append(out, g.check(fmt.Sprintf("%s[%d]", at, i), v, u.Elem(), plugin)...)
		}
	case *types.Map:
		object, ok := value.(map[string]any)
		if !ok {
			return wrong
		}
		for key, v := range object {
			out = append(out, g.check(at+"."+key, v, u.Elem(), plugin)...)
		}
	case *types.Struct:
		if name, _ := field(u, 0); token.IsExported(name) {
			return g.checkUnion(at, value, u, plugin)
		}
		object, ok := value.(map[string]any)
		if !ok {
			return wrong
		}
		return g.checkObject(at, object, want, plugin)
	}
	return out
}

// checkUnion validates a value that must have the type of one of the fields of u.
// It returns the problems of the closest match.
func (g *grafana) checkUnion(at string, value any, u *types.Struct, plugin string) (out []string) {
	for i := range u.NumFields() {
		_, alternative := field(u, i)
		if found := g.check(at, value, alternative, plugin); i == 0 || len(found) < len(out) {
			out = found
		}
	}
	return out
}

func (g *grafana) checkObject(at string, object map[string]any, want types.Type, plugin string) (out []string) {
	u := want.Underlying().(*types.Struct)
	fields := map[string]types.Type{}
	for i := range u.NumFields() {
		name, declared := field(u, i)
		fields[name] = declared
	}

	switch want {
	case g.lookup("dashboard", "Panel"):
		plugin = strings.ReplaceAll(fmt.Sprint(object["type"]), "-", "")
		source, _ := os.ReadFile(filepath.Join(g.dir, plugin, "types_gen.go"))
		if !bytes.Contains(source, fmt.Appendf(nil, "Identifier: %q", object["type"])) {
			return []string{fmt.Sprintf("%s: no panels of type %q", at, object["type"])}
		}
		fields["options"] = g.lookup(plugin, "Options")
		fields["targets"] = types.NewSlice(g.lookup("prometheus", "Dataquery"))
	case g.lookup("dashboard", "FieldConfig"):
		fields["custom"] = g.lookup(plugin, "FieldConfig")
		fields["unit"] = g.lookup("units", "Short")
	}

	for key, v := range object {
		if fields[key] == nil {
			out = append(out, fmt.Sprintf("%s: no field %q", at, key))
		} else {
			out = append(out, g.check(at+"."+key, v, fields[key], plugin)...)
		}
	}
	return out
}

// field returns the name that a field has in JSON, and its type.
func field(u *types.Struct, i int) (string, types.Type) {
	name, _, _ := strings.Cut(reflect.StructTag(u.Tag(i)).Get("json"), ",")
	return name, u.Field(i).Type()
}

// isOf reports whether a value has a basic type. If the type has constants, it must be one of them.
func (g *grafana) isOf(value any, want types.Type) bool {
	var v constant.Value
	var right types.BasicInfo
	switch x := value.(type) {
	case string:
		v, right = constant.MakeString(x), types.IsString
	case float64:
		v, right = constant.MakeFloat64(x), types.IsNumeric
	case bool:
		v, right = constant.MakeBool(x), types.IsBoolean
	}
	if want.Underlying().(*types.Basic).Info()&right == 0 {
		return false
	}
	constants := types.NewScope(nil, 0, 0, "")
	if named, ok := want.(*types.Named); ok {
		constants = named.Obj().Pkg().Scope()
	} else if want == types.Typ[types.UntypedString] {
		constants = g.packages[grafanaModule+"units"].Scope()
	}
	free := true
	for _, name := range constants.Names() {
		if c, ok := constants.Lookup(name).(*types.Const); ok && types.Identical(c.Type(), want) {
			if constant.Compare(c.Val(), token.EQL, v) {
				return true
			}
			free = false
		}
	}
	return free
}
