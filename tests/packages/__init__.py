"""Installing with cargo, from the archive and from the Debian package."""
