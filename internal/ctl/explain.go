package ctl

import (
	"fmt"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/report"
)

// explain prints the meaning of a field of the cluster spec and of the fields below it, or of all
// fields.
func (c *ctl) explain(field string) error {
	var out []string
	var like []string
	for _, f := range cluster.SpecFields() {
		name, path := strings.ToLower(field), strings.ToLower(f.Path)
		if name == "all" || path == name || strings.HasPrefix(path, name+".") {
			head := f.Path + ": " + f.Type
			if f.Default != "" {
				head += "; default " + f.Default
			}
			out = append(out, head+"\n"+report.Paragraph(f.Description+" "+f.Effect, c.style(), "  "))
		} else if strings.Contains(path, name) {
			like = append(like, f.Path)
		}
	}
	switch {
	case len(out) > 0:
		fmt.Fprint(c.stdout, strings.Join(out, "\n"))
		return nil
	case len(like) > 0:
		return fmt.Errorf("the cluster spec has no field %q; did you mean %s?", field, strings.Join(like, ", "))
	}
	return fmt.Errorf(`the cluster spec has no field %q; "stolonctl spec --explain all" lists all fields`, field)
}
