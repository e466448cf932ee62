require 'rails'
require 'active_record/railtie'
require 'action_controller/railtie'
Bundler.require

module Notes
  class Application < Rails::Application
    config.load_defaults 7.2
    config.eager_load = true
    config.enable_reloading = false
    config.logger = ActiveSupport::Logger.new($stdout)
  end
end
