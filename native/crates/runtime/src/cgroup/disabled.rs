//! The driver for containers that run without cgroups.

use super::{Access, Driver, Stats, SubCgroup};
use shoal_protocol::{Failure, oci::Resources};
use std::path::PathBuf;

/// A driver whose operations do nothing.
pub struct Disabled;

impl Driver for Disabled {
    fn create_with(&self, _: &str, _: &Resources, _: Access) -> Result<(), Failure> {
        Ok(())
    }

    fn attach(&self, _: &str, _: i32) -> Result<(), Failure> {
        Ok(())
    }

    fn attach_to_sub_cgroups(&self, _: &str, _: &[SubCgroup], _: i32) -> Result<(), Failure> {
        Ok(())
    }

    fn update(&self, _: &str, _: &Resources) -> Result<(), Failure> {
        Ok(())
    }

    fn freeze(&self, _: &str) -> Result<(), Failure> {
        Ok(())
    }

    fn thaw(&self, _: &str) -> Result<(), Failure> {
        Ok(())
    }

    fn is_frozen(&self, _: &str) -> bool {
        false
    }

    fn stats(&self, _: &str) -> Stats {
        Stats::default()
    }

    fn kill_all(&self, _: &str, _: i32) -> Result<(), Failure> {
        Ok(())
    }

    fn directories(&self, _: &str) -> Vec<PathBuf> {
        Vec::new()
    }

    fn oom_kills(&self, _: &str) -> u64 {
        0
    }

    /// Returns true, because the host's own device rules apply. crun behaves the same way.
    fn limits_devices(&self) -> bool {
        true
    }
}
