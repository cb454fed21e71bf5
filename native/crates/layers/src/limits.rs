//! Limits for a single layer. They are far above what real images need, but low enough to stop a
//! layer from filling a node unnoticed.

/// The maximum number of entries in a layer.
pub const ENTRIES_MAX: u64 = 1_000_000;
/// The maximum size of an uncompressed tar: 64 GiB.
pub const TAR_BYTES_MAX: u64 = 64 << 30;
/// The maximum length of a path in an archive, which is the kernel's limit.
pub const PATH_BYTES_MAX: usize = 4096;
/// The maximum directory depth after resolving symlinks. Removing a layer needs one open descriptor
/// per level.
pub const DEPTH_MAX: usize = 256;
/// The maximum size of an extended header (PAX records or a GNU long name).
pub const EXTENDED_HEADER_BYTES_MAX: u64 = 1 << 20;
/// The maximum size of an extended attribute value, which is the kernel's limit.
pub const XATTR_BYTES_MAX: usize = 64 * 1024;
/// The buffer size for reads and writes.
pub const COPY_BYTES: usize = 256 * 1024;
/// The maximum number of data segments in a sparse file.
pub const SPARSE_PARTS_MAX: usize = 1 << 20;
/// The maximum number of extended attributes per entry. The kernel also limits the list of their
/// names.
pub const XATTRS_MAX: usize = 1024;
/// The memory limit for xz decompression, in KiB. It is four times what `xz -9` needs.
pub const XZ_MEMORY_KIB_MAX: u32 = 256 * 1024;
