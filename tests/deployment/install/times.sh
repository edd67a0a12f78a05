# The part that times the playbook beside that of the last release. Sourced by ./run.
# shellcheck shell=bash
# shellcheck disable=SC2154 # ./run, hosts.sh and ansible.sh set them

# time_playbook appends the seconds of a run to the array seconds.
time_playbook() {
	local start=$SECONDS
	playbook
	seconds+=($((SECONDS - start)))
}

# time_runs installs three database machines and an application's machine with the examples and packages in the
# directory $1, repeats that run, and changes the manual's two parameters, one of which needs a restart.
time_runs() {
	prepare_controller 13
	boot_managed app1
	add_application_machine
	(cd "$1" && copy_sources)

	time_playbook
	time_playbook
	want_no_change
	extend_inventory "$(block "$manual" stolon_spec:)"
	time_playbook
	[ "$(sql db1 'show max_connections')" = 300 ] || die "the spec isn't applied"
}

part_times() {
	local seconds=() earlier=$root/.test/packages-$last_release what i=0
	if [ ! -d "$earlier/bin/packages" ]; then
		say "building the packages of $last_release (once)"
		rm -rf "$earlier"
		git clone -q "$root" "$earlier"
		git -C "$earlier" checkout -q "$last_release"
		quiet "$earlier/build" deb
	fi
	time_runs "$root"
	time_runs "$earlier"

	printf '%-40s %7s %9s\n' "site.yml on four machines, s" now "$last_release"
	for what in "an installation" "a run without a change" "a change of two parameters"; do
		printf '%-40s %7s %9s\n' "$what" "${seconds[i]}" "${seconds[i + 3]}"
		i=$((i + 1))
	done
}
