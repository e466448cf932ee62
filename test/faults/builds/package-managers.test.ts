/* Deploys a small project for each package manager that the gallery leaves out. Each prints "3 euros" with the help of a package. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { eventually } from '../../e2e/support/node-process.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { scenario } from '../support/define-scenario.ts'
import { answerOf, runScript, startBuilder } from '../support/gallery/from-source.ts'

interface Project {
  files: Record<string, string>
  /** Makes the package and the lock file, as the developer would. */
  prepare: string
}

/** A workspace with a package from npm, whose command Yarn keeps at the root. */
function yarnProject(name: string, yarn: string): Project {
  const web = {
    name: 'web',
    version: '1.0.0',
    scripts: { build: 'cp source.js server.js', start: 'semver 1.0.0 && node server.js' },
    dependencies: { money: '1.0.0', semver: '7.6.3' },
  }
  const files = {
    '.gitignore': 'node_modules\n.yarn\n.pnp.*\n',
    'package.json': JSON.stringify({ name, private: true, workspaces: ['web', 'money'] }),
    'money/package.json': '{"name":"money","version":"1.0.0"}',
    'money/index.js': "module.exports = (amount) => amount + ' euros'",
    'web/package.json': JSON.stringify(web),
    'web/source.js': `const amount = require('semver').major('3.2.1')
require('http').createServer((_, response) => response.end(require('money')(amount))).listen(process.env.PORT, process.env.HOST)`,
  }
  return {
    files,
    prepare: `YARN_NPM_REGISTRY_SERVER=$(npm config get registry) npx --yes --package ${yarn} yarn install`,
  }
}

function pythonProject(files: Record<string, string>, prepare = ''): Project {
  const info = 'wheels/source/money-1.0.dist-info'
  return {
    files: {
      'wheels/source/money.py': "def euros(amount): return f'{amount} euros'",
      [`${info}/METADATA`]: 'Metadata-Version: 2.1\nName: money\nVersion: 1.0\n',
      [`${info}/WHEEL`]: 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n',
      [`${info}/RECORD`]: '',
      Procfile: 'web: python main.py',
      'main.py': `import money, os, wsgiref.simple_server
def app(_, start):
    start('200 OK', [])
    return [money.euros(3).encode()]
wsgiref.simple_server.make_server('127.0.0.1', int(os.environ['PORT']), app).serve_forever()`,
      ...files,
    },
    prepare: `(cd wheels/source && python3 -m zipfile -c ../money-1.0-py3-none-any.whl *); rm -r wheels/source; ${prepare}`,
  }
}

const PROJECTS: Record<string, Project> = {
  'yarn-classic': yarnProject('yarn-classic', 'yarn@1.22.22'),
  'yarn-berry': yarnProject('yarn-berry', '@yarnpkg/cli-dist@4.19.0'),
  uv: pythonProject(
    {
      'pyproject.toml': `[project]\nname = "uv-app"\nversion = "1.0"\nrequires-python = ">=3.9"\ndependencies = ["money"]
[tool.uv]\nno-index = true\nfind-links = ["wheels"]`,
    },
    // The node's Python is used, although the developer has another patch release.
    `uv lock && python3 -V | sed 's/Python //; s/[0-9]*$/99/' >.python-version`,
  ),
  // It is not a package that pip could build.
  pip: pythonProject({
    'pyproject.toml':
      '[project]\nname = "pip-app"\nversion = "1.0"\ndependencies = ["wheels/money-1.0-py3-none-any.whl"]',
  }),
  composer: {
    files: {
      '.gitignore': 'vendor\n',
      'composer.json': JSON.stringify({
        repositories: [{ type: 'path', url: 'money' }, { 'packagist.org': false }],
        require: { 'shop/money': '1.0.0' },
      }),
      'money/composer.json': '{"name":"shop/money","version":"1.0.0","autoload":{"files":["euros.php"]}}',
      'money/euros.php': '<?php function euros($amount) { return "$amount euros"; }',
      'public/index.php': "<?php require __DIR__ . '/../vendor/autoload.php'; echo euros(3);",
    },
    prepare: 'composer update --no-install --no-interaction',
  },
  bundler: {
    files: {
      Gemfile: "gem 'money'",
      'money/money.gemspec': `Gem::Specification.new('money', '1.0') { |gem| gem.summary = gem.author = 'Ada'; gem.files = ['lib/money.rb'] }`,
      'money/lib/money.rb': 'def euros(amount) = "#{amount} euros"',
      Procfile: 'web: bundle exec ruby main.rb',
      'main.rb': `require 'money'
require 'socket'
Socket.tcp_server_loop('127.0.0.1', ENV['PORT']) do |client|
  client.write("HTTP/1.0 200 OK\\r\\n\\r\\n#{euros(3)}") if client.gets("\\r\\n\\r\\n")
  client.close
end`,
    },
    prepare: `mkdir -p vendor/cache; gem build -C money money.gemspec --output "$PWD/vendor/cache/money-1.0.gem"; rm -r money
BUNDLE_PATH=$PWD/installed bundle install --local; rm -r installed`,
  },
  // The server is one of two programs, and reads a file of the source.
  golang: {
    files: {
      'go.mod':
        'module example.com/shop\ngo 1.21\nrequire example.com/money v1.0.0\nreplace example.com/money => ./money\n',
      'money/go.mod': 'module example.com/money\ngo 1.21\n',
      'money/money.go': 'package money\nfunc Euros(amount string) string { return amount + " euros" }',
      'config/amount': '3',
      'cmd/migrate/main.go': 'package main\nfunc main() {}',
      'cmd/server/main.go': `package main
import ("example.com/money"; "net/http"; "os")
func main() {
	amount, _ := os.ReadFile("config/amount")
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte(money.Euros(string(amount)))) })
	http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), nil)
}`,
    },
    prepare: 'go mod vendor',
  },
}

scenario(
  'package-managers',
  'Yarn, uv, pip, Composer, Bundler and Go install what runs on another node',
  async (cleanup) => {
    const cluster = await startBuilder(cleanup)
    for (const [name, { files, prepare }] of Object.entries(PROJECTS)) {
      const folder = join(cluster.cwd, name)
      await writeFolder(folder, files)
      await runScript(folder, prepare, { HOME: cluster.cwd })
      assert.doesNotMatch(await cluster.deploy(folder, `${name}.example`), /Warning: /)
    }
    await cluster.removeBuilder()
    for (const name of Object.keys(PROJECTS)) {
      await eventually(
        async () => `${name}: ${await answerOf(cluster.port, `${name}.example`, '/')}`,
        (answer) => answer === `${name}: 200 3 euros`,
      )
    }
    return `${Object.keys(PROJECTS).length} projects`
  },
)
