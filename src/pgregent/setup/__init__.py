"""Creates clusters, takes over existing servers, and gives them back."""
