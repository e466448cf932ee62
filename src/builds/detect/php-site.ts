import { posix } from 'node:path'
import { utf8 } from '../../base/binary/bytes.ts'
import { generatedFile, type PackedFile } from '../../bundles/archive/packed-file.ts'
import { type DetectedProgram, has, type KnownProgram, text } from './project.ts'

/**
 * Common document roots, in the order they are tried: `public` for Laravel and Symfony, `webroot` for CakePHP, `.` for plain sites, `web` for
 * Drupal and Yii, and the rest for shared hosting.
 */
const ROOTS = ['public', 'webroot', '.', 'web', 'public_html', 'htdocs', 'www']

export function phpSite(folder: string): DetectedProgram {
  const root = ROOTS.find((path) => has(folder, `${path}/index.php`))
  if (root === undefined) return undefined
  const site = phpServer(root, `it has ${posix.join(root, 'index.php')}`)
  if (!has(folder, 'artisan') && !has(folder, 'bin/console')) return site
  if (has(folder, 'composer.json') && !has(folder, 'vendor')) {
    return { ...site, hint: 'It has no vendor folder. Run composer install --no-dev and deploy again' }
  }
  return {
    ...site,
    hint: '.env is not packed. Set its variables with "env" and "secrets", or with --env and --secret',
  }
}

/** Returns the program that runs PHP's built-in web server on a document root. */
export function phpServer(root: string, why: string): KnownProgram {
  const exec = { command: 'php', args: ['-S', '127.0.0.1:{port}', '-t', root], env: { PHP_CLI_SERVER_WORKERS: '4' } }
  return { name: 'a PHP site', why, exec }
}

/** Patterns for the files below a document root that no visitor may fetch, as PHP and Apache read them. */
export const PRIVATE_PATHS = [
  String.raw`/\.(?!well-known/)`,
  String.raw`/(p2p-bundle\.json|composer\.(json|lock)|auth\.json|package(-lock)?\.json|Procfile|Dockerfile|error_log)$`,
  String.raw`/vendor/composer/|/(p2p|config|parameters|settings|secrets|database|(docker-)?compose)[^/]*\.(ya?ml|toml)$`,
  String.raw`/(backup|dump)[^/]*\.(zip|tar|tgz|gz|bz2|xz|7z)$`,
  String.raw`\.(inc|twig|phtml|php[\ds]|php\.(?!php$)\w+|ini|log|sql(\.gz)?|dump|pgdump|bson|rdb|mdb|sqlite3?|db|bak|backup|old|orig|swp)$|~$`,
]

const ROUTER_PATH = '.p2p/router.php'
/** The path of the generated router script. It is passed as the last command-line argument to PHP's built-in web server. */
const ROUTER_ARGUMENT = `{folder}/${ROUTER_PATH}`

const SHELL_WORD = /(?:"[^"]*"|'[^']*'|\$\([^)]*\)|[^\s;&|<>()"'])+/g
/** A call of PHP in a shell line, up to its first redirection or comment. */
const PHP_CALL = new RegExp(String.raw`(?<![\w.$-])php[\d.]*(?:[ \t]+(?!\d*[<>]|#)${SHELL_WORD.source})+`, 'g')
const SERVER_OPTION = /^(-S|--server\b)/

/** The `exec` of a manifest as it is written, without defaults. */
type Command = { command: string; args?: string[] }

/** Whether PHP's arguments start its built-in web server without a router script. Such a server serves every file, including private ones. */
function needsRouter(args: readonly string[]): boolean {
  const isOption = (arg: string, index: number): boolean =>
    /^["']?-/.test(arg) || /^(-[Stdcz]|--(server|docroot|define|php-ini))$/.test(args[index - 1] ?? '')
  return args.some((arg) => SERVER_OPTION.test(arg)) && args.every(isOption)
}

function argumentsOf(call: string): string[] {
  return call.match(SHELL_WORD)?.slice(1) ?? []
}

/** PHP's own limits are 2 MB and 8 MB. They do not protect its built-in server, which reads the whole request first. */
export const UPLOAD_LIMITS = { upload_max_filesize: '1G', post_max_size: '1G' }

/** Returns the options that set the upload limits, unless the arguments do. The built-in server reads neither .user.ini nor .htaccess. */
function uploadOptions(folder: string, args: readonly string[]): string[] {
  if (args.some((arg) => /^(-c|--php-ini)/.test(arg))) return []
  const root = documentRootIn([['php', ...args].join(' ')]) ?? ''
  const settings = ['.user.ini', '.htaccess'].map((name) => text(folder, posix.join(root, name))).join('\n')
  return Object.entries(UPLOAD_LIMITS).flatMap(([key, limit]) => {
    const own = new RegExp(String.raw`^[ \t]*(?:php_value[ \t]+)?${key}[ \t="']+(\d+[kmg]?)\b`, 'im').exec(
      settings,
    )?.[1]
    return args.some((arg) => arg.includes(key)) ? [] : ['-d', `${key}=${own ?? limit}`]
  })
}

/**
 * Returns a program's arguments, with the generated router and the upload limits wherever it or its shell line starts PHP's web server
 * without a router.
 */
export function withRouter({ command, args = [] }: Command, folder: string): string[] {
  if (/(^|[/\\])php[\d.]*(\.exe)?$/.test(command))
    return needsRouter(args) ? [...args, ...uploadOptions(folder, args), ROUTER_ARGUMENT] : args
  const routed = (call: string): string =>
    needsRouter(argumentsOf(call))
      ? [call, ...uploadOptions(folder, argumentsOf(call)), `'${ROUTER_ARGUMENT}'`].join(' ')
      : call
  return args.map((arg) => arg.replaceAll(PHP_CALL, routed))
}

/** Warns of a rule in .htaccess that passes parameters to a script, which the router's fallback to index.php does not replace. */
export function rewriteWarnings({ command, args = [] }: Command, folder: string): string[] {
  const file = posix.join(documentRootIn([[command, ...args].join(' ')]) ?? '', '.htaccess')
  const [, rule] = /^[ \t]*(RewriteRule[ \t]+\S+[ \t]+\S+\.php\?\w+=\S*)/im.exec(text(folder, file)) ?? []
  if (rule === undefined) return []
  return [
    `Warning: PHP's built-in server ignores "${rule}" in ${file}, so those URLs may fail. To use Apache, set "build: true" and "container: {}" in p2p.yaml, which needs a node with Docker`,
  ]
}

export function hasRouter({ args = [] }: Command): boolean {
  return args.some((arg) => arg.includes(ROUTER_ARGUMENT))
}

/**
 * Returns the document root of the first web server that commands or scripts start, as a path in the bundle. The whole folder is the empty
 * string, which is also assumed if only a shell can tell.
 */
export function documentRootIn(texts: readonly string[]): string | undefined {
  const calls = texts.flatMap((each) => each.replaceAll('\\\n', ' ').match(PHP_CALL) ?? []).map(argumentsOf)
  const args = calls.find((each) => each.some((arg) => SERVER_OPTION.test(arg)))
  if (!args) return undefined
  const written = args.find((_, index) => /^(-t|--docroot)$/.test(args[index - 1] ?? '')) ?? '.'
  const root = posix.join(written.replaceAll(/["']/g, '').replace('{folder}', '.'), '.').replace(/\/$/, '')
  return root === '.' || /^\/|[$`{]/.test(root) ? '' : root
}

/**
 * Generates a router script that returns 404 for private files. It checks the resolved file rather than the URL, so alternative spellings of a
 * URL cannot bypass it. It also tells PHP how the visitor reached the gateway, which replaces any forwarding headers that a visitor sends.
 * A URL that matches no file goes to the nearest index.php. Before PHP 8.4, the server does that only for URLs without a dot.
 * @param hidden additional private files and folders, as paths in the bundle
 */
export function phpRouter(hidden: readonly string[]): PackedFile {
  const paths = hidden.map((path) => `'${path.replaceAll(/['\\]/g, '\\$&')}'`).join(', ')
  const source = String.raw`<?php
// Generated by p2p deploy. Returning false lets the built-in server handle the request.
if (isset($_SERVER['HTTP_X_FORWARDED_PROTO'])) (static function () {
    $isSecure = $_SERVER['HTTP_X_FORWARDED_PROTO'] === 'https';
    $address = parse_url('//' . ($_SERVER['HTTP_HOST'] ?? '')) ?: [];
    if ($isSecure) $_SERVER['HTTPS'] = 'on';
    $_SERVER['REQUEST_SCHEME'] = $isSecure ? 'https' : 'http';
    $_SERVER['SERVER_NAME'] = $address['host'] ?? $_SERVER['SERVER_NAME'];
    $_SERVER['SERVER_PORT'] = (string) ($address['port'] ?? ($isSecure ? 443 : 80));
})();
// The sandbox hides the folder that distributions configure for sessions.
if (ini_get('session.save_handler') === 'files' && !@is_writable(preg_replace('/^.*;/', '', ini_get('session.save_path'))))
    @ini_set('session.save_path', sys_get_temp_dir());
define('ROUTER_FOUND_INDEX', (static function () {
    // The server names this script when the URL matches no file. SCRIPT_NAME is then the decoded and normalised path.
    if (realpath($_SERVER['SCRIPT_FILENAME']) !== realpath(__FILE__)) return false;
    $path = $_SERVER['SCRIPT_NAME'];
    if (preg_match('#\\\\|\x00|/\.(?!well-known/)#', $path)) return false;
    for ($parts = explode('/', $path); array_pop($parts) !== null && $parts;) {
        $name = implode('/', $parts) . '/index.php';
        $file = $_SERVER['DOCUMENT_ROOT'] . $name;
        // An index.php without code only prevents a folder's listing.
        if (!@is_file($file) || (count($parts) > 1 && preg_match('#^(<\?php)?\s*(\?>)?\s*$#', php_strip_whitespace($file)))) continue;
        $_SERVER['SCRIPT_FILENAME'] = $file;
        $_SERVER['SCRIPT_NAME'] = $name;
        $_SERVER['PATH_INFO'] = substr($path, strlen($name) - strlen('/index.php'));
        $_SERVER['PHP_SELF'] = $name . $_SERVER['PATH_INFO'];
        return true;
    }
    return false;
})());
if (!(static function () {
    $file = realpath($_SERVER['SCRIPT_FILENAME']);
    $root = realpath($_SERVER['DOCUMENT_ROOT']);
    if ($file === false || $file === realpath(__FILE__)) return false;
    foreach ([${paths}] as $hidden) {
        $real = realpath(dirname(__DIR__) . '/' . $hidden);
        // A folder that contains the whole site stays public.
        if ($real === false || stripos($root . DIRECTORY_SEPARATOR, $real . DIRECTORY_SEPARATOR) === 0) continue;
        if (stripos($file . DIRECTORY_SEPARATOR, $real . DIRECTORY_SEPARATOR) === 0) return true;
    }
    $path = strtr(substr($file, strlen($root)), '\\', '/');
    $private = '#${PRIVATE_PATHS.join("'\n        . '|")}#i';
    if (preg_match($private, $path)) return true;
    // Scripts of pages fetch such files too, so the content decides.
    $isSettings = preg_match('#/(config|parameters|settings|secrets|database|db)[^/]*\.json$#i', $path);
    if ($isSettings && preg_match('#(pass(word|wd)?|pwd|secret(_?key)?)"\s*:\s*"[^"]#i', file_get_contents($file))) return true;
    // Apps written for Apache protect folders with .htaccess.
    for ($folder = dirname($file); strlen($folder) > strlen($root); $folder = dirname($folder)) {
        if (!is_file("$folder/.htaccess")) continue;
        $rules = preg_replace('#<(Files|Limit).*?</\1#is', '', file_get_contents("$folder/.htaccess"));
        $isDenied = preg_match('#^\s*(deny from all|require all denied)#im', $rules);
        if ($isDenied && !preg_match('#^\s*(allow from|require all granted)#im', file_get_contents("$folder/.htaccess"))) return true;
    }
    return false;
})()) {
    if (!ROUTER_FOUND_INDEX) return false;
    chdir(dirname($_SERVER['SCRIPT_FILENAME']));
    require $_SERVER['SCRIPT_FILENAME'];
    return true;
}
http_response_code(404);
header('Content-Type: text/plain');
echo "Not found\n";
`
  return generatedFile(ROUTER_PATH, utf8(source))
}
