//! A running cluster of an earlier release, upgraded member by member.
