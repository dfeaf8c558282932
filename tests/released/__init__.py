"""The programs of earlier releases, beside today's."""
