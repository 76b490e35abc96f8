//! Moves kuberaft's backups and its archived log to and from object stores.
