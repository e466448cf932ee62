"""An app that knows only DATABASE_URL, and opens a new connection for each request. The path names a function, and the body has its arguments."""
import json
import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote, urlsplit

URL = os.environ['DATABASE_URL']
PARTS = urlsplit(URL)


def connect(url=URL):
    if PARTS.scheme == 'redis':
        import redis
        return redis.Redis(connection_pool=redis.ConnectionPool.from_url(url), single_connection_client=True)
    if PARTS.scheme == 'postgresql':
        import psycopg2
        return psycopg2.connect(url)
    import MySQLdb
    parts = urlsplit(url)
    return MySQLdb.connect(host=parts.hostname, port=parts.port, user=unquote(parts.username), passwd=unquote(parts.password), db=parts.path[1:], charset='utf8mb4')


def sql(*statements):
    connection = connect()
    try:
        cursor = connection.cursor()
        for statement in statements:
            cursor.execute(statement)
        values = [row[0] for row in cursor.fetchall()] if cursor.description else []
        connection.commit()
        return values
    finally:
        connection.close()


def migrate():
    """Only a table's owner can change it, and a view depends on the login that has created it."""
    if PARTS.scheme != 'redis':
        sql('CREATE TABLE IF NOT EXISTS numbers (n int)', 'ALTER TABLE numbers ALTER n SET DEFAULT 0', 'CREATE OR REPLACE VIEW listed AS SELECT n FROM numbers')


def write(number):
    return connect().rpush('numbers', number) if PARTS.scheme == 'redis' else sql(f'INSERT INTO numbers VALUES ({number})')


def read():
    return [int(each) for each in connect().lrange('numbers', 0, -1)] if PARTS.scheme == 'redis' else sql('SELECT n FROM listed ORDER BY n')


def is_admin():
    if PARTS.scheme == 'postgresql':
        return sql("SELECT bool_or(rolsuper OR rolcreaterole) FROM pg_roles WHERE pg_has_role(session_user, oid, 'MEMBER')")[0]
    return sql("SELECT count(*) FROM information_schema.user_privileges WHERE privilege_type <> 'USAGE'")[0] > 0


def login():
    return PARTS.netloc.rpartition('@')[0]


def sign_in(other):
    connect(URL.replace(login(), other)).close()


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        arguments = json.loads(self.rfile.read(int(self.headers['content-length'])))
        try:
            status, body = 200, json.dumps(globals()[self.path[1:]](*arguments)).encode()
        except Exception as error:
            status, body = 500, repr(error).encode()
        self.send_response(status)
        self.send_header('content-length', len(body))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


ThreadingHTTPServer(('127.0.0.1', int(os.environ['PORT'])), Handler).serve_forever()
