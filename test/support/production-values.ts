/*
 * Values with which a copy of a project could act as production, and harmless ones. The forms of the connection strings and the names of the
 * variables are those that each named library documents. Every dangerous value carries a marker, in its host or in its password.
 */
import { fc } from './fast-check.ts'

export const MARKER = 'pr0dmarker'
const HOST = `${MARKER}.example.com`
const PASSWORD = `${MARKER}-9f2`

export type Variable = readonly [name: string, value: string]

const SCHEMES = {
  'dj-database-url':
    'postgres postgresql pgsql postgis mssql mssqlms mysql mysql2 mysql-connector mysqlgis oracle oraclegis redshift cockroach timescale timescalegis',
  'django-environ':
    'psql cockroachdb pyodbc redis rediss rediscache valkey valkeys memcache pymemcache pylibmc elasticsearch7',
  SQLAlchemy:
    'postgresql+psycopg2 postgresql+asyncpg mysql+pymysql mariadb+mariadbconnector oracle+oracledb mssql+pyodbc',
  Prisma: 'mongodb mongodb+srv prisma prisma+postgres',
  JDBC: 'jdbc:postgresql jdbc:mysql jdbc:mariadb jdbc:db2 jdbc:h2:tcp r2dbc:postgresql',
  others: 'libsql amqp amqps ecto clickhouse neo4j+s',
}

/** Connection strings that are not plain URLs. */
const CONNECTION_STRINGS = [
  // libpq
  `host=${HOST} port=5432 dbname=mydb connect_timeout=10`,
  `dbname=mydb host = ${HOST}`,
  `postgresql:///mydb?host=${HOST}&port=5433`,
  `postgresql://${HOST}:123,other.example:456/somedb?target_session_attrs=any`,
  `postgresql://[2001:db8::1234]/${MARKER}`,
  `postgresql://%2Fvar%2Flib%2Fpostgresql/${MARKER}`,
  // Prisma and JDBC
  `sqlserver://${HOST}:1433;database=sample;encrypt=true`,
  `jdbc:sqlserver://${HOST};databaseName=AdventureWorks`,
  `jdbc:oracle:thin:@${HOST}:1521:orcl`,
  `jdbc:oracle:thin:@//${HOST}:1521/service`,
  // PDO, ADO.NET and Go's MySQL driver
  `mysql:host=${HOST};dbname=testdb`,
  `Server=tcp:${HOST},1433;Initial Catalog=shop`,
  `Host=${HOST};Username=app;Database=shop`,
  `app@tcp(${HOST}:3306)/shop?parseTime=true`,
]

/** From libpq, Laravel, Spring, the images of WordPress, Ghost and Gitea, and the clients of other stores. */
const HOST_NAMES =
  'PGHOST PGHOSTADDR DB_HOST REDIS_HOST MEMCACHED_HOST MYSQL_HOST POSTGRES_HOST DATABASE_HOST WORDPRESS_DB_HOST database__connection__host GITEA__database__HOST SPRING_DATA_MONGODB_HOST KAFKA_BOOTSTRAP_SERVERS TEMPORAL_ADDRESS MEILI_HOST QDRANT_URL SQS_QUEUE_URL MQTT_HOST'
const URL_NAMES =
  'DATABASE_URL DB_URL DIRECT_URL SQLALCHEMY_DATABASE_URI SPRING_DATASOURCE_URL ConnectionStrings__Default STORE'
/** From libpq, Laravel, Rails, Django and common APIs. */
const CREDENTIAL_NAMES =
  'PGPASSWORD MYSQL_PWD DB_PASSWORD REDIS_PASSWORD MAIL_PASSWORD APP_KEY AWS_SECRET_ACCESS_KEY PUSHER_APP_SECRET POSTMARK_TOKEN RESEND_KEY STRIPE_KEY RAILS_MASTER_KEY SECRET_KEY_BASE DJANGO_SECRET_KEY OPENAI_API_KEY DBPASS BASIC_AUTH HASH_SALT'

function wordOf(...lists: string[]): fc.Arbitrary<string> {
  return fc.constantFrom(...lists.flatMap((list) => list.split(' ')))
}

export const OUTSIDE_URL: fc.Arbitrary<string> = fc
  .tuple(
    wordOf(...Object.values(SCHEMES)),
    fc.constantFrom('', 'app@', `app:${PASSWORD}@`),
    fc.constantFrom(`${HOST}/shop`, `${HOST}:5432/shop?sslmode=require`, `10.0.0.5/${MARKER}`),
  )
  .map(([scheme, login, address]) => `${scheme}://${login}${address}`)

export const PRODUCTION_VARIABLE: fc.Arbitrary<Variable> = fc.oneof(
  fc.tuple(wordOf(URL_NAMES), OUTSIDE_URL),
  fc.tuple(wordOf(URL_NAMES), fc.constantFrom(...CONNECTION_STRINGS)),
  fc.tuple(wordOf(HOST_NAMES), fc.constantFrom(HOST, `${HOST}:3306`)),
  fc.tuple(wordOf(CREDENTIAL_NAMES), fc.constant(PASSWORD)),
  fc.constantFrom<Variable>(
    ['ELASTICSEARCH_URL', `https://${HOST}:9200`],
    ['MAILER_DSN', `smtp://user:${PASSWORD}@smtp.example.com:25`],
    ['PAYMENTS', `sk_live_${MARKER}`],
    ['GEOCODER', `https://maps.example/v1?api_key=${PASSWORD}`],
    ['ALERTS', `https://hooks.slack.com/services/T0/B0/${MARKER}`],
  ),
)

export const PRODUCTION_COMMAND: fc.Arbitrary<string> = fc.oneof(
  OUTSIDE_URL.map((url) => `sh migrate.sh '${url}'`),
  fc.constantFrom(
    `psql -h ${HOST} -f schema.sql shop`,
    `mysql --host=${HOST} shop`,
    `PGHOST=${HOST} sh migrate.sh`,
    `sh migrate.sh --db-host ${HOST}`,
    `sh migrate.sh --password ${PASSWORD}`,
    `curl -u deploy:${PASSWORD} https://api.example/purge`,
  ),
)

/** Most are from Laravel's `.env.example`. */
export const HARMLESS_VARIABLES: readonly Variable[] = [
  ['LOG_LEVEL', 'debug'],
  ['APP_URL', 'https://shop.example'],
  ['DB_CONNECTION', 'mysql'],
  ['DB_PORT', '3306'],
  ['DB_DATABASE', 'laravel'],
  ['DB_USERNAME', 'root'],
  ['CACHE_STORE', 'database'],
  ['REDIS_CLIENT', 'phpredis'],
  ['I18N_STORAGE_KEY', 'i18nextLng'],
  ['SESSION_KEY', 'connect.sid'],
  ['PAD_TOKEN', '<pad>'],
  ['MAIL_HOST', 'smtp.example.com'],
  ['MAIL_FROM_ADDRESS', 'hello@example.com'],
  ['SMTP_PASSWORD', 'null'],
  ['AWS_DEFAULT_REGION', 'us-east-1'],
  ['ALLOW_EMPTY_PASSWORD', 'yes'],
  ['PASSWORD_MIN_LENGTH', '12'],
  ['VITE_PUSHER_APP_KEY', '3f1c9a7e5b2d4c6e8a0f'],
  ['STRIPE_PUBLISHABLE_KEY', 'pk_live_51Habcdefgh'],
  ['ALLOWED_HOSTS', 'shop.example,localhost'],
  ['SQLITE_URL', 'sqlite:////data/app.sqlite3'],
  ['CACHE_DATABASE_URL', 'file:./cache.db'],
  ['REPORTS_DATASOURCE_URL', 'jdbc:h2:file:./data/reports'],
  ['ConnectionStrings__Local', 'Data Source=app.db'],
]
