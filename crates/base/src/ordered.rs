//! Collects into ordered maps and sets without a sort.
//!
//! `collect` sorts the items of a `BTreeMap` first. That sort is several KB of code, and each call gets a copy.

/// For iterators.
pub trait CollectOrdered: Iterator + Sized {
    /// Inserts the items one by one. Of equal keys in a map, the last value stays.
    fn collect_ordered<C: Default + Extend<Self::Item>>(self) -> C {
        let mut all = C::default();
        all.extend(self);
        all
    }
}

impl<I: Iterator> CollectOrdered for I {}
