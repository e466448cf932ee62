/* Builds the projects of examples/gallery that come from their frameworks' generators, and compares them with the same projects by hand. */
import { fetchedApp } from '../../../scripts/parts.ts'
import { scenario } from '../support/define-scenario.ts'
import { compareWithByHand } from '../support/gallery/from-source.ts'

scenario('new-nextjs', 'a server that a node has built', (cleanup) =>
  compareWithByHand(cleanup, 'new-nextjs', {
    build: 'npm ci && npm run build',
    start: 'npm start -- --hostname 127.0.0.1',
    page: '/',
    // The ID of the build.
    varies: /\\"b\\":\\"[\w-]+/g,
  }),
)

scenario('new-vite', 'a static site that a node has built', (cleanup) =>
  compareWithByHand(cleanup, 'new-vite', {
    build: 'npm ci && npm run build',
    start: '__VITE_ADDITIONAL_SERVER_ALLOWED_HOSTS=web.example npm run preview -- --host 127.0.0.1 --port $PORT',
    page: '/any/route',
  }),
)

scenario('new-pnpm-workspace', 'a server that imports another package of its workspace', (cleanup) =>
  compareWithByHand(cleanup, 'new-pnpm-workspace', {
    build: `PATH=${fetchedApp('new-pnpm-workspace')}/node_modules/.bin:$PATH; pnpm install && pnpm --recursive run build`,
    start: 'cd apps/web && node dist/main',
    page: '/',
  }),
)

scenario('new-django', 'requirements and collected static files', (cleanup) =>
  compareWithByHand(cleanup, 'new-django', {
    build:
      'python3 -m venv .venv && .venv/bin/pip install -r requirements.txt && .venv/bin/python manage.py collectstatic --noinput',
    start: '.venv/bin/gunicorn --bind 127.0.0.1:$PORT shop.wsgi',
    page: '/admin/login/',
    varies: /name="csrfmiddlewaretoken" value="\w+/g,
  }),
)

scenario('new-rails', 'gems and precompiled assets', (cleanup) => {
  const rails = 'RAILS_ENV=production RAILS_SERVE_STATIC_FILES=1 SECRET_KEY_BASE=by-hand ruby bin/rails'
  return compareWithByHand(cleanup, 'new-rails', {
    build: `bundle install --local && ${rails} assets:precompile`,
    start: `${rails} server -b 127.0.0.1 -p $PORT`,
    page: '/pages/home',
    varies: /name="csrf-token" content="[^"]+/g,
  })
})
