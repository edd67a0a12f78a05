package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// missingExtensionsQuery lists a database's extensions that have no control file, or a function whose library is in
// none of the places in which the server would look for it (expand_dynamic_library_name in dfmgr.c). It loads no
// library.
const missingExtensionsQuery = `
	select extname from pg_extension e
	where extname not in (select name from pg_available_extensions) or exists (
		select from (
			select distinct probin from pg_depend d join pg_proc p on p.oid = d.objid
			where d.classid = 'pg_proc'::regclass and d.refclassid = 'pg_extension'::regclass and d.refobjid = e.oid
				and d.deptype = 'e' and probin <> '') as libraries
		where not exists (
			select from pg_config, unnest(string_to_array(current_setting('dynamic_library_path') || ':', ':')) as dir,
				unnest(array[probin, dir || '/' || replace(probin, '$libdir/', '')]) as path,
				unnest(array['', '.so']) as suffix
			where name = 'PKGLIBDIR' and not (pg_stat_file(replace(path, '$libdir', setting) || suffix, true)).isdir))`

// MissingExtensions returns the sorted names of the extensions that are installed in any database, and whose files
// this machine lacks. With an error, it returns those of the databases that it could inspect.
func (c *Client) MissingExtensions(ctx context.Context) (names []string, err error) {
	const query = selectLoginNames + " where datallowconn and datconnlimit <> -2"
	local := c.local.forSamples()
	var databases []string
	if err := c.runCheck(ctx, local, selectColumn(&databases, query)); err != nil {
		return nil, fmt.Errorf("list databases: %w", err)
	}

	for _, database := range databases {
		var missing []string
		err = errors.Join(err, c.runCheck(ctx, local.in(database), selectColumn(&missing, missingExtensionsQuery)))
		names = append(names, missing...)
	}
	slices.Sort(names)
	return slices.Compact(names), err
}
