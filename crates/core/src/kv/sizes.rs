//! The two sizes of data that may be compressed. They can differ ten thousand times, so neither converts to the other.

use std::iter::Sum;
use std::ops::{Add, AddAssign};

macro_rules! size {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
        pub struct $name(pub u64);

        impl Add for $name {
            type Output = Self;

            #[inline]
            fn add(self, other: Self) -> Self {
                Self(self.0 + other.0)
            }
        }

        impl AddAssign for $name {
            #[inline]
            fn add_assign(&mut self, other: Self) {
                self.0 += other.0;
            }
        }

        impl Sum for $name {
            fn sum<I: Iterator<Item = Self>>(sizes: I) -> Self {
                sizes.fold(Self(0), Add::add)
            }
        }
    };
}

size! {
    /// What data takes on a disk or a link, where a compressed value is its frame.
    StoredBytes
}

size! {
    /// What data takes in memory once its values are loaded.
    ExpandedBytes
}
