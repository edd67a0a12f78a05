package ctl

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/status"
)

type specOptions struct {
	defaults bool
	schema   bool
	explain  string
}

func newSpecCommand(e *env) *cobra.Command {
	o := &specOptions{}
	cmd := &cobra.Command{
		Use:        "spec",
		SuggestFor: []string{"show-config", "config"},
		Short:      "print the cluster spec",
		Example:    examples("stolonctl spec", "stolonctl spec --defaults", "stolonctl spec --explain failInterval"),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch { // --explain and --schema need no cluster
			case o.explain != "":
				return explainField(e, o.explain)
			case o.schema:
				e.printf("%s", cluster.SpecSchema())
				return nil
			default:
				return e.withStore(0, o.run)(cmd, args)
			}
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.explain, "explain", "", `explain a field such as failInterval or newConfig.locale, or "all" fields`)
	flags.BoolVar(&o.schema, "schema", false, "print the JSON schema of the cluster spec, for editors")
	flags.BoolVar(&o.defaults, "defaults", false, "print all fields, including defaults")

	var paths []string
	for _, field := range cluster.SpecFields() {
		paths = append(paths, field.Path)
	}
	completeFlag(cmd, "explain", fixedValues(paths...))
	return cmd
}

func (o *specOptions) run(e *env, _ []string) error {
	cd, err := e.readDataWithFullSpec()
	if err != nil {
		return err
	}
	spec := cd.Cluster.Spec

	marshal := spec.MarshalSet
	if o.defaults {
		marshal = spec.MarshalSettings
	}
	out, err := marshal()
	if err != nil {
		return err
	}
	e.printf("%s\n", out)
	warnShortFailInterval(e, spec.Settings())
	return nil
}

// explainField prints the description of a field of the spec and of the fields below it, or of "all" fields.
func explainField(e *env, name string) error {
	var descriptions, similar []string
	query := strings.ToLower(name)
	for _, field := range cluster.SpecFields() {
		switch path := strings.ToLower(field.Path); {
		case query == "all" || path == query || strings.HasPrefix(path, query+"."):
			heading := field.Path + ": " + field.Type
			if field.Default != "" {
				heading += "; default " + field.Default
			}
			body := status.Paragraph(field.Description+" "+field.Effect, e.style(), "  ")
			descriptions = append(descriptions, heading+"\n"+body)
		case strings.Contains(path, query):
			similar = append(similar, field.Path)
		}
	}

	switch {
	case len(descriptions) > 0:
		e.printf("%s", strings.Join(descriptions, "\n"))
		return nil
	case len(similar) > 0:
		return fmt.Errorf("the cluster spec has no field %q; did you mean %s?", name, strings.Join(similar, ", "))
	default:
		return fmt.Errorf("the cluster spec has no field %q; %s", name, fieldHint(name))
	}
}
