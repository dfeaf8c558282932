//! Transfers, cache records and followers under faults that the simulator has found.
