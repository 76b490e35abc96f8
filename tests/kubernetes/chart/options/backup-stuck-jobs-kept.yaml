# On top of: backup
backup: { deleteStuckJobs: false }
