/** Mutants that remove limits on what a layer archive can write, where, and how much. */
import { type SecurityMutant, testsOf } from "../mutant.ts";

const hostile = testsOf("shoal-layers", "hostile");
const refusals = hostile("hostile_archives_are_refused_and_leave_nothing");
const links = testsOf("shoal-layers", "links")("symlinks_in_an_archive_are_never_followed");
const unpack = testsOf("shoal-layers", "unpack");

export const layerMutants: readonly SecurityMutant[] = [
  {
    name: "layer-name-climbs",
    item: "layers",
    what: "a path that escapes the layer with `..` is accepted",
    removals: [
      {
        file: "layers/src/paths.rs",
        find: "                if parts.pop().is_none() {",
        replace: "                if parts.pop().is_none() && false {",
      },
    ],
    test: refusals,
  },
  {
    name: "layer-links-followed-out",
    item: "layers",
    what: "a write through a symlink in the archive lands outside the layer",
    removals: [
      {
        file: "layers/src/sys.rs",
        find: "let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;",
        replace: "let resolve = ResolveFlags::empty();",
      },
    ],
    test: refusals,
  },
  {
    name: "layer-hard-link-follows",
    item: "layers",
    what: "a hard link to a symlink in the archive links to its target on the host",
    removals: [
      {
        file: "layers/src/sys.rs",
        find: "    let no_follow = AtFlags::empty();",
        replace: "    let no_follow = AtFlags::SYMLINK_FOLLOW;",
      },
    ],
    test: links,
  },
  {
    name: "layer-owner-follows",
    item: "layers",
    what: "a symlink's owner is applied to its target on the host",
    removals: [
      {
        file: "layers/src/sys.rs",
        find: "Ok(fs::chownat(parent, name, uid, gid, NO_FOLLOW)?)",
        replace: "Ok(fs::chownat(parent, name, uid, gid, AtFlags::empty())?)",
      },
    ],
    test: links,
  },
  {
    name: "layer-mode-follows",
    item: "layers",
    what: "a symlink's mode is applied to its target on the host",
    removals: [
      {
        file: "layers/src/extract.rs",
        find: "if entry.kind != Kind::SymbolicLink",
        replace: "if entry.kind != Kind::HardLink",
      },
    ],
    test: links,
  },
  {
    name: "layer-time-follows",
    item: "layers",
    what: "a symlink's timestamp is applied to its target on the host",
    removals: [
      {
        file: "layers/src/sys.rs",
        find: "Ok(fs::utimensat(parent, name, &times, NO_FOLLOW)?)",
        replace: "Ok(fs::utimensat(parent, name, &times, AtFlags::empty())?)",
      },
    ],
    test: links,
  },
  {
    name: "layer-file-over-a-link",
    item: "layers",
    what: "a file that replaces a symlink is written to its target on the host",
    removals: [
      {
        file: "layers/src/extract.rs",
        find: "sys::remove_file(parent, name)",
        replace: "Ok::<(), io::Error>(())",
      },
      {
        file: "layers/src/sys.rs",
        find: "open_flags(libc::O_CREAT | libc::O_EXCL | libc::O_WRONLY | libc::O_NOFOLLOW)",
        replace: "open_flags(libc::O_CREAT | libc::O_WRONLY)",
      },
    ],
    because: "an existing entry is removed first, and files are also created exclusively",
    test: unpack("later_entries_replace_earlier_ones"),
  },
  {
    name: "layer-attributes-of-overlayfs",
    item: "layers",
    what: "a layer uses overlayfs attributes to redirect its directories",
    removals: [
      {
        file: "layers/src/attributes.rs",
        find: '        _ => allows_user_xattrs && key.starts_with(b"user.") && !key.starts_with(b"user.overlay."),',
        replace: "        _ => allows_user_xattrs,",
      },
    ],
    test: unpack("every_entry_type_is_unpacked_correctly"),
  },
  {
    name: "layer-whiteout-of-the-parent",
    item: "layers",
    what: "a whiteout for `..` or an empty name affects the wrong path",
    removals: [
      {
        file: "layers/src/extract.rs",
        find: '        if matches!(name, b"" | b"." | b"..") {',
        replace: "        if false {",
      },
    ],
    test: refusals,
  },
  {
    name: "layer-replaces-its-root",
    item: "layers",
    what: "an entry that is not a directory replaces the layer's root",
    removals: [
      {
        file: "layers/src/extract.rs",
        find: "            if entry.kind != Kind::Directory {\n                return",
        replace: "            if false {\n                return",
      },
    ],
    test: refusals,
  },
  {
    name: "layer-of-another-digest",
    item: "layers",
    what: "an archive with the wrong digest is accepted",
    removals: [
      {
        file: "layers/src/lib.rs",
        find: ".as_ref().filter(|expected| *",
        replace: ".as_ref().filter(|expected| false && *",
      },
    ],
    test: unpack("invalid_calls_return_descriptive_errors"),
  },
  {
    name: "layer-deep-without-limit",
    item: "layers",
    what: "directories are nested too deeply to be removed",
    removals: [
      {
        file: "layers/src/dir_cache.rs",
        find: "        self.check_depth(entry, opened.as_fd())?;\n",
        replace: "",
      },
    ],
    test: refusals,
  },
  {
    name: "layer-header-without-limit",
    item: "layers",
    what: "an extended header makes the node allocate an arbitrary amount of memory",
    removals: [
      {
        file: "layers/src/tar.rs",
        find: "        if size > EXTENDED_HEADER_BYTES_MAX {",
        replace: "        if false {",
      },
    ],
    test: refusals,
  },
  {
    name: "layer-device-nodes",
    item: "layers",
    what: "a layer creates device nodes although they are not allowed",
    removals: [
      {
        file: "layers/src/extract.rs",
        find: "            match devices {\n                Devices::Make => {}",
        replace: "            match Devices::Make {\n                Devices::Make => {}",
      },
    ],
    test: refusals,
  },
  {
    name: "layer-sparse-without-limit",
    item: "layers",
    what: "a tiny sparse file declares a size that exceeds the layer size limit",
    removals: [
      {
        file: "layers/src/sparse.rs",
        find: "        if size > TAR_BYTES_MAX {",
        replace: "        if false {",
      },
    ],
    test: testsOf("shoal-layers", "--lib")("sparse::tests::invalid_maps_are_rejected"),
  },
];
