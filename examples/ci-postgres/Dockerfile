# The database of ci.yaml: the tests of pg8000 need an extension.
FROM postgres:15
COPY hstore.sql /docker-entrypoint-initdb.d/
