# gems.rb FOLDER: packs the installed gems of Gemfile.lock, with their compiled extensions.
require 'bundler'
require 'rubygems/package'
require 'tmpdir'

folder = File.expand_path(ARGV[0])
Gem::DefaultUserInteraction.ui = Gem::SilentUI.new
Bundler::LockfileParser.new(File.read('Gemfile.lock')).specs.each do |locked|
  spec = Gem::Specification.find_by_name(locked.name, locked.version).dup
  Dir.mktmpdir do |copy|
    { spec.full_gem_path => copy, spec.extension_dir => "#{copy}/lib" }.each do |from, to|
      system('cp', '-rLT', from, to, exception: true) if File.directory?(from)
    end
    Dir.chdir(copy) do
      spec.extensions = []
      spec.require_paths = spec.raw_require_paths.reject { |path| path.start_with?('/') }
      spec.executables = spec.executables.select { |name| File.file?("#{spec.bindir}/#{name}") }
      spec.extra_rdoc_files = spec.test_files = []
      spec.files = Dir['**/*'].select { |path| File.file?(path) }
      Gem::Package.build(spec, true, false, "#{folder}/#{spec.file_name}")
    end
  end
end
