/* The mistakes that people deploy, in the language of each example. */
import { appendFileSync, cpSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fetchedApp } from '../../../../scripts/parts.ts'

/** The failing route is last, because it gets deployed. */
export const BREAKAGES = [
  'missing variable',
  'forgotten migration',
  'wrong host',
  'syntax error',
  'missing package',
  'write beside the code',
  'failing route',
] as const

export type Breakage = (typeof BREAKAGES)[number]

/** Code that runs when the app loads, for its home page, and for /cart. */
export interface Code {
  load?: string
  home?: string
  cart?: string
}

export interface Subject {
  /** Copies the example. */
  create(folder: string): void
  write(folder: string, code: Code): void
  /** Its keys in p2p.yaml. */
  keys: object
  /** `error` is in the runtime's or the framework's words. `advice` is required if it is given. */
  breakages: Record<Breakage, Code & { error: RegExp; advice?: RegExp }>
}

const HELLO = join(import.meta.dirname, '../../../../examples/hello')
const MIGRATE = /"release: COMMAND"/
const VOLUME = /"volumes: \[uploads:uploads\]"/

const node: Subject = {
  create: (folder) => cpSync(HELLO, folder, { recursive: true }),
  write(folder, { load = '', home = '', cart = '' }) {
    // An error on the home page ends the process.
    const routes = `if (_request.url === '/') { ${home} }
      else try { ${cart} } catch (error) { console.error(error); response.statusCode = 500 }\n`
    const source = readFileSync(join(HELLO, 'server.js'), 'utf8').replace('  response.setHeader', `${routes}$&`)
    writeFileSync(join(folder, 'server.js'), `${load}\n${source}`)
  },
  keys: { command: 'node server.js' },
  breakages: {
    'missing variable': { load: 'new URL(process.env.PAYMENTS_URL)', error: /Invalid URL/ },
    'forgotten migration': {
      load: "import { DatabaseSync } from 'node:sqlite'",
      home: "new DatabaseSync(':memory:').exec('select * from prices')",
      error: /no such table: prices/,
      advice: MIGRATE,
    },
    'wrong host': {
      home: "if (_request.headers.host !== 'old.example') return response.writeHead(400).end('Invalid Host header')",
      error: /Invalid Host header/,
    },
    'syntax error': { home: 'const total = (1 +', error: /SyntaxError: Unexpected token/ },
    'missing package': { load: "import 'stripe'", error: /Cannot find package 'stripe'/ },
    'write beside the code': {
      load: "import { mkdirSync } from 'node:fs'",
      home: "mkdirSync('uploads')",
      error: /EROFS: read-only file system, mkdir 'uploads'/,
      advice: VOLUME,
    },
    'failing route': { cart: '_request.cart.total', error: /Cannot read properties of undefined \(reading 'total'\)/ },
  },
}

const django: Subject = {
  create(folder) {
    const filter = (path: string): boolean => !path.endsWith('/requirements.txt')
    cpSync(join(fetchedApp('new-django'), 'app'), folder, { recursive: true, filter })
    const settings = [
      "ALLOWED_HOSTS = ['django.example']",
      "DATABASES['default']['NAME'] = os.environ['DATABASE_FILE']",
      // Without this, Django logs no error in production.
      'logging.basicConfig()',
      'from .local import *',
    ]
    appendFileSync(join(folder, 'shop/settings.py'), `import logging, os\n${settings.join('\n')}\n`)
  },
  write(folder, { load = '', home = '', cart = '' }) {
    const urls = [
      'import os',
      'from django.contrib.auth.models import User',
      'from django.http import HttpResponse',
      'from django.urls import path',
      `def home(request):\n    ${home}\n    return HttpResponse()`,
      `def cart(request):\n    ${cart}\n    return HttpResponse()`,
      "urlpatterns = [path('', home), path('cart', cart)]",
    ]
    writeFileSync(join(folder, 'shop/urls.py'), urls.join('\n'))
    writeFileSync(join(folder, 'shop/local.py'), `import os\n${load}\n`)
  },
  keys: {
    command: '/usr/bin/python3 -m gunicorn --bind 127.0.0.1:$PORT shop.wsgi',
    volumes: ['db:db'],
    env: { DATABASE_FILE: 'db/db.sqlite3' },
  },
  breakages: {
    'missing variable': { load: "PAYMENTS_URL = os.environ['PAYMENTS_URL']", error: /KeyError: 'PAYMENTS_URL'/ },
    'forgotten migration': { home: 'User.objects.count()', error: /no such table: auth_user/, advice: MIGRATE },
    'wrong host': {
      load: "ALLOWED_HOSTS = ['old.example']",
      error: /Invalid HTTP_HOST header/,
      advice: /Add it to ALLOWED_HOSTS/,
    },
    'syntax error': { home: 'if request.user', error: /SyntaxError: expected ':'/ },
    'missing package': { load: 'import stripe', error: /No module named 'stripe'/ },
    'write beside the code': {
      home: "os.makedirs('uploads')",
      error: /Read-only file system: 'uploads'/,
      advice: /"volumes: /,
    },
    'failing route': { cart: 'request.cart.total', error: /object has no attribute 'cart'/ },
  },
}

const php: Subject = {
  // Most of its files are translations.
  create: (folder) =>
    cpSync(join(fetchedApp('dokuwiki'), 'site'), folder, {
      recursive: true,
      verbatimSymlinks: true,
      filter: (path) => !/\/lang\/(?!en\b)/.test(path),
    }),
  write(folder, { load = '', home = '', cart = '' }) {
    const routes = `${load}\nif ($_SERVER['REQUEST_URI'] === '/cart') { ${cart} exit; }\n${home}\n`
    const source = readFileSync(join(fetchedApp('dokuwiki'), 'site/index.php'), 'utf8')
    writeFileSync(join(folder, 'index.php'), `<?php\n${routes}?>${source}`)
  },
  keys: { volumes: ['data:data', 'conf:conf'] },
  breakages: {
    'missing variable': { load: "new DateTimeZone(getenv('SHOP_ZONE'));", error: /Unknown or bad timezone/ },
    'forgotten migration': {
      home: "(new PDO('sqlite:data/shop.sqlite3'))->query('select * from prices');",
      error: /no such table: prices/,
      advice: MIGRATE,
    },
    'wrong host': {
      load: "if ($_SERVER['HTTP_HOST'] !== 'old.example') { http_response_code(400); exit('Untrusted domain'); }",
      error: /Untrusted domain/,
    },
    'syntax error': { home: '$total = (1 + ;', error: /syntax error, unexpected token/ },
    'missing package': { load: 'new Stripe\\StripeClient();', error: /Class "Stripe\\StripeClient" not found/ },
    'write beside the code': {
      home: "fwrite(fopen('lib/visits.txt', 'a'), '.');",
      error: /Failed to open stream: Read-only file system/,
      advice: /"volumes: /,
    },
    'failing route': { cart: 'cart_total();', error: /Call to undefined function cart_total/ },
  },
}

const rails: Subject = {
  create(folder) {
    cpSync(join(fetchedApp('rails'), 'app'), folder, { recursive: true })
    const routes = "Rails.application.routes.draw { root 'shop#home'; get 'cart', to: 'shop#cart' }"
    writeFileSync(join(folder, 'config/routes.rb'), routes)
  },
  write(folder, { load = '', home = '', cart = '' }) {
    const actions = Object.entries({ home, cart }).map(([name, code]) => `def ${name}\n${code}\nhead :ok\nend\n`)
    const controller = `class ShopController < ApplicationController\n${actions.join('')}end\n`
    writeFileSync(join(folder, 'app/controllers/shop_controller.rb'), controller)
    writeFileSync(join(folder, 'config/initializers/shop.rb'), load)
  },
  keys: {
    volumes: ['storage:storage'],
    env: { DATABASE_URL: 'sqlite3:storage/production.sqlite3', SECRET_KEY_BASE: 'test' },
  },
  breakages: {
    'missing variable': { load: "ENV.fetch('PAYMENTS_URL')", error: /key not found: "PAYMENTS_URL"/ },
    'forgotten migration': { home: 'Note.first', error: /no such table: notes|Could not find table/, advice: MIGRATE },
    'wrong host': {
      load: "Rails.application.config.hosts << 'old.example'",
      error: /Blocked hosts?: rails\.example/,
      advice: /Add it to config\.hosts/,
    },
    'syntax error': { home: 'if params[:page]', error: /syntax error/ },
    'missing package': { load: "require 'stripe'", error: /cannot load such file -- stripe/ },
    'write beside the code': {
      home: "FileUtils.mkdir_p(Rails.root.join('uploads'))",
      error: /Read-only file system @ dir_s_mkdir/,
      advice: VOLUME,
    },
    'failing route': { cart: 'session[:cart].total', error: /undefined method .total' for nil/ },
  },
}

export const SUBJECTS = { node, django, php, rails }
