# Pushes Sidekiq jobs until SIGTERM, and then checks that every acknowledged one runs. The workers
# start only then, because Sidekiq itself loses a job whose pop gets no reply.

require "set"
require "sidekiq/cli"
require "sidekiq/launcher"

Redis.silence_deprecations = true
$stdout.sync = true
Sidekiq.logger.level = Logger::ERROR
Sidekiq.options.merge!(concurrency: 1, queues: ["default"])
Sidekiq.redis = { url: "redis://127.0.0.1:#{ENV.fetch('SERVER_PORT')}/0" }

DONE = Queue.new

class Numbered
  include Sidekiq::Worker

  def perform(number)
    number ? DONE << number : DONE.close
  end
end

stopping = false
trap("TERM") { stopping = true }
acknowledged = Set.new
(0..).each do |number|
  break if stopping

  sleep 0.02
  Numbered.perform_async(number)
  acknowledged << number
rescue Redis::BaseError
  next
end

Numbered.perform_async(nil)
Sidekiq::Launcher.new(Sidekiq.options).run
lost = acknowledged - Enumerator.produce { DONE.pop }.take_while(&:itself)
puts "Sidekiq #{Sidekiq::VERSION}: #{acknowledged.size} jobs acknowledged, #{lost.size} of them lost"
exit!(lost.empty? && acknowledged.any?)
