/* The least that each migration tool needs to apply one statement as a migration. Each reads DATABASE_URL. */
import { KNEX } from '../../../scripts/parts.ts'
import { ALEMBIC_FILES, ALEMBIC_TOOL } from './migrating-shop.ts'

type Files = Record<string, string>

interface SqlTool {
  name: string
  command: string
  files: Files
  migration: (number: number, sql: string) => Files
}

const KNEX_SCRIPT = `const knex = require('${KNEX}')({ client: 'pg', connection: process.env.DATABASE_URL })
knex.migrate.latest().finally(() => knex.destroy())`

const DJANGO_SETTINGS = `import dj_database_url
DATABASES = {"default": dj_database_url.config()}
INSTALLED_APPS = ["django.contrib.contenttypes", "django.contrib.auth", "shop"]
SECRET_KEY = "test"
`

/** This is what `rails db:migrate` calls. */
const RAILS_SCRIPT = `require "active_record"
ActiveRecord::Base.establish_connection(ENV["DATABASE_URL"])
ActiveRecord::Migrator.migrations_paths = ["migrate"]
ActiveRecord::Tasks::DatabaseTasks.migrate
`

export const SQL_TOOLS: readonly SqlTool[] = [
  {
    name: 'Knex',
    command: `${process.execPath} migrate.cjs`,
    files: { 'migrate.cjs': KNEX_SCRIPT },
    migration: (number, sql) => ({
      [`migrations/${number}.cjs`]: `exports.up = (knex) => knex.raw('${sql}'); exports.down = async () => {}`,
    }),
  },
  {
    name: 'Alembic',
    command: ALEMBIC_TOOL.command,
    files: ALEMBIC_FILES,
    migration: (number, sql) => ({
      [`migrations/versions/step_${number}.py`]: `from alembic import op
revision = "step_${number}"
down_revision = ${number === 1 ? 'None' : `"step_${number - 1}"`}
def upgrade():
    op.execute("${sql}")
`,
    }),
  },
  {
    name: 'Django',
    command: '/usr/bin/python3 -m django migrate --settings settings',
    files: { 'settings.py': DJANGO_SETTINGS, 'shop/__init__.py': '', 'shop/migrations/__init__.py': '' },
    migration: (number, sql) => ({
      [`shop/migrations/step_${number}.py`]: `from django.db import migrations
class Migration(migrations.Migration):
    dependencies = [${number === 1 ? '' : `("shop", "step_${number - 1}")`}]
    operations = [migrations.RunSQL("${sql}")]
`,
    }),
  },
  {
    name: 'Rails',
    command: '/usr/bin/ruby migrate.rb',
    files: { 'migrate.rb': RAILS_SCRIPT },
    migration: (number, sql) => ({
      [`migrate/${number}_step${number}.rb`]: `class Step${number} < ActiveRecord::Migration[6.1]
  def up = execute("${sql}")
end
`,
    }),
  },
]
