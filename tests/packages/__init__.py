"""Installing with cargo, from the archive, from the Debian package and from the wheel."""
