//! kuberaft's backups: names, retention, encryption, restore, and etcd's files.
