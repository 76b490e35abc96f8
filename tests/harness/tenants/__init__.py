"""The loads of a greedy tenant, and the node and the other tenant that must withstand them."""
