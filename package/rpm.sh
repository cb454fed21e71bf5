# The function of script/package that builds the RPM for the Red Hat family.

build_rpm() {
  local file=shoal-$package_version-1.${gnu_type%%-*}.rpm
  rpmbuild --quiet -bb --target "${gnu_type%%-*}-linux" package/shoal.spec \
    --define "_topdir $work/rpm" --define "_dbpath $work/rpm/db" --define "_rpmdir $into" --define "_rpmfilename $file" \
    --define "shoal_version $package_version" --define "shoal_summary $description" --define "node_version $node_version" \
    --define "shoal_compression $compression" --define "shoal_tree $tree" --define "shoal_units $ROOT/package" >/dev/null
  say "package: $into/$file"
}
