"""Applies the migrations of Wagtail and two add-ons to the database at a URL, and writes rows between them.

After each migration, it prints the name and waits for a line on its input.
"""
import itertools
import sys
import uuid
from urllib.parse import urlparse

import django
from django.conf import settings
from django.db import DataError, IntegrityError, connection
from django.db.migrations.executor import MigrationExecutor

APPS = """
    django.contrib.admin django.contrib.auth django.contrib.contenttypes django.contrib.sessions django.contrib.sites taggit
    wagtail wagtail.admin wagtail.documents wagtail.embeds wagtail.images wagtail.search wagtail.snippets wagtail.users
    wagtail.contrib.forms wagtail.contrib.redirects wagtail.contrib.search_promotions wagtail.contrib.simple_translation
    allauth allauth.account allauth.socialaccount allauth.mfa allauth.usersessions allauth.idp.oidc oauth2_provider
""".split()

# The columns that have no default, each with the query for its foreign key.
COLUMNS = """
    SELECT relname, quote_ident(attname), format_type(atttypid, atttypmod), attnotnull,
        (SELECT format('SELECT %I FROM %s ORDER BY 1 DESC LIMIT 1', parent.attname, confrelid::regclass)
         FROM pg_constraint JOIN pg_attribute parent ON parent.attrelid = confrelid AND parent.attnum = confkey[1]
         WHERE conrelid = c.oid AND conkey[1] = a.attnum LIMIT 1)
    FROM pg_class c JOIN pg_attribute a ON attrelid = c.oid
    WHERE relnamespace = 'public'::regnamespace AND relkind = 'r' AND relname <> 'django_migrations'
        AND attnum > 0 AND NOT attisdropped AND (attidentity = '' AND NOT atthasdef OR relnatts = 1)
    ORDER BY c.oid, attnum
"""

# Migrations look these columns up, although they have no foreign key.
REFERENCES = {"object_id": "'1'", "permission_type": "'add'", "path": "'0001{}'"}

# These migrations fail if their table has rows.
NEEDS_EMPTY = {
    "wagtailsearch.0006_customise_indexentry": "wagtailsearch_indexentry",
    "wagtailsearchpromotions.0005_switch_query_model": "wagtailsearchpromotions_searchpromotion",
}

numbers = itertools.count(1000)


def value(name, sql_type, parent):
    if parent:
        return f"({parent})"
    if name in REFERENCES:
        return REFERENCES[name].format(next(numbers))

    number = next(numbers)
    # Migrations turn text into JSON, and short strings into numbers. A revision needs a content type and a title.
    document = f'{{"n": {number}, "content_type": 1, "title": "Home"}}'
    moment = f"2024-03-{number % 28 + 1:02} 10:20:30.75"
    special = {
        "boolean": number % 2, "text": document, "jsonb": document, "uuid": uuid.UUID(int=number),
        "date": moment, "timestamp with time zone": moment, "inet": "192.0.2.1",
    }
    return f"'{special.get(sql_type, number)}'::{sql_type}"


def attempt(cursor, statement):
    try:
        cursor.execute(statement)
    except (DataError, IntegrityError):
        return False
    return True


def insert(cursor, table, columns):
    names = ", ".join(name for name, _, _, _ in columns)
    values = ", ".join(value(name, sql_type, parent) for name, sql_type, _, parent in columns)
    return attempt(cursor, f"INSERT INTO {table} ({names}) VALUES ({values})")


def write_rows(cursor, filled):
    """Writes to each table that has no row with its present columns yet."""
    cursor.execute(COLUMNS)
    for table, rows in itertools.groupby(cursor.fetchall(), lambda row: row[0]):
        columns = [row[1:] for row in rows]
        if filled.get(table) == columns:
            continue

        required = [column for column in columns if column[2]]
        if insert(cursor, table, columns) or required and insert(cursor, table, required):
            filled[table] = columns
            name, sql_type, _, parent = columns[-1]
            attempt(cursor, f"UPDATE {table} SET {name} = {value(name, sql_type, parent)} WHERE ctid = (SELECT max(ctid) FROM {table})")


def main():
    url = urlparse(sys.argv[1])
    database = {"ENGINE": "django.db.backends.postgresql", "HOST": url.hostname, "PORT": url.port, "USER": url.username, "NAME": url.path[1:]}
    settings.configure(
        INSTALLED_APPS=APPS, DATABASES={"default": database}, SECRET_KEY="test", STATIC_URL="/static/", SITE_ID=1,
        MIDDLEWARE=["allauth.account.middleware.AccountMiddleware"],
    )
    django.setup()

    # Squashed migrations would skip the steps that old installations took.
    executor = MigrationExecutor(connection)
    executor.loader.replace_migrations = False
    executor.loader.build_graph()
    for key, squashed in executor.loader.replacements.items():
        if all(step in executor.loader.graph.nodes for step in squashed.replaces):
            executor.loader.graph.remove_replacement_node(key, squashed.replaces)

    plan = executor.migration_plan(executor.loader.graph.leaf_nodes())
    executor.recorder.ensure_schema()

    state, filled = executor.loader.project_state([]), {}
    for migration, _ in plan:
        if table := NEEDS_EMPTY.get(str(migration)):
            connection.cursor().execute(f"DELETE FROM {table}")

        state = executor.apply_migration(state, migration)
        write_rows(connection.cursor(), filled)
        print(migration, flush=True)
        input()


main()
