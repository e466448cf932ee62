/* What tools write into a home by themselves. A program that has only these files has no data, and so keeps its failover. See ADR 114. */

/** Caches and logs, at any depth. */
const DISPOSABLE =
  /cache|^(?:\.?te?mp|logs?|telemetry|.*\.(?:log|pid|lock|sock|tmp)|\..*(?:[_-]history|hsts?|_tokens)|AppData|configstore|Crash Reports)$/i

/** What a tool remembers about its usage statistics and its updates. It counts only if it is hidden, because an app may collect telemetry too. */
const REMINDER = /^[\w.-]*(?:telemetry|update[-_]?(?:check|notifier))[\w-]*(?:\.(?:json|ya?ml|toml|txt))?$/i

/** The folders of package managers, compilers, libraries and the command lines of providers, as they are named in the home. */
const IN_HOME = names(`
  .angular .ansible .astropy .bun .bundle .cargo .composer .conda .corepack .cpan .cpanm .dart .dart-tool .dartServer .dbus .deno .dotnet .electron
  .electron-gyp .expo .fontconfig .gem .gradle .gunicorn .hex .imageio .ipython .ivy2 .java .keras .kotlin .m2 .matplotlib .mix .mongodb .node-gyp .npm
  .nuget .nv .nvm .openjfx .oracle_jre_usage .pki .pm2 .pnpm-state .pnpm-store .pyenv .rbenv .rustup .sbt .semgrep .streamlit .swt .symfony5
  .templateengine .triton .v8flags .volta .wdm .yarn go/pkg nltk_data
`)

/** The same for the folders that tools share: `.config`, `.local/share` and `.local/state`. */
const IN_SHARED = names(`
  NuGet Ultralytics astro checkpoint-nodejs chromium composer dconf fontconfig gatsby gem git go google-chrome google-chrome-for-testing gtk-3.0 libreoffice matplotlib
  netlify nextjs-nodejs pip pki pnpm prisma-nodejs psysh pulse pypoetry storybook turborepo uv vercel virtualenv wrangler .wrangler yarn
`)
const SHARED_ENTRY = /^(?:\.config|\.local\/(?:share|state)|Library\/(?:Preferences|Application Support))\/([^/]+)$/

/** The settings of shells, package managers and other tools. An app may keep its own settings in a file with a similar name. */
const SETTINGS = names(`
  .Xauthority .bash_logout .bash_profile .bashrc .condarc .curlrc .dbshell .gemrc .gitconfig .irbrc .mongorc.js .npmrc .nuxtrc .pearrc .profile .psqlrc
  .rnd .sudo_as_admin_successful .viminfo .vuerc .wgetrc .yarnrc .yarnrc.yml .zshrc .ssh/known_hosts .ssh/known_hosts.old .config/mimeapps.list
`)

/** @param path from the home, with forward slashes */
export function isToolFolder(path: string): boolean {
  const [, shared = ''] = SHARED_ENTRY.exec(path) ?? []
  return isDisposable(path) || IN_HOME.has(path) || IN_SHARED.has(shared)
}

/** @param path from the home, with forward slashes */
export function isToolFile(path: string): boolean {
  return isDisposable(path) || SETTINGS.has(path) || /^\.(?:babel|v8flags)\b.*\.json$/.test(path)
}

function isDisposable(path: string): boolean {
  const name = path.slice(path.lastIndexOf('/') + 1)
  return DISPOSABLE.test(name) || (path.startsWith('.') && REMINDER.test(name))
}

function names(text: string): ReadonlySet<string> {
  return new Set(text.trim().split(/\s+/))
}
