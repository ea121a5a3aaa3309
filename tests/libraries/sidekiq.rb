# Sidekiq as it is: this process brings jobs through one node, a worker takes them through another.
require "rbconfig"
require "sidekiq"

class Square
  include Sidekiq::Worker

  def perform(number)
    Sidekiq.redis { |redis| redis.rpush("squares", number * number) }
  end
end

class Again
  include Sidekiq::Worker
  sidekiq_options retry: 1

  def perform
    Sidekiq.redis { |redis| redis.incr("tries") }
    raise "every try"
  end
end

def wait_for(what)
  now = -> { Process.clock_gettime(Process::CLOCK_MONOTONIC) }
  deadline = now.call + 60
  until yield
    abort "gave up waiting for #{what}" if now.call > deadline
    sleep 0.05
  end
end

if Sidekiq.server?
  Sidekiq.options[:poll_interval_average] = 0.2
else
  require "sidekiq/api"
  Sidekiq.redis = { url: "redis://#{ARGV[1]}" }
  start = "require 'sidekiq/cli'; cli = Sidekiq::CLI.instance; cli.parse; cli.run"
  words = [RbConfig.ruby, "-e", start, "--", "-r", File.expand_path(__FILE__), "-c", "3"]
  worker = spawn({ "REDIS_URL" => "redis://#{ARGV[3]}" }, *words)
  20.times { |number| Square.perform_async(number) }
  Square.perform_in(1, 20)
  Again.perform_async
  wait_for("the jobs") { Sidekiq.redis { |redis| redis.llen("squares") } >= 21 }
  wait_for("a job to try again") { Sidekiq::RetrySet.new.size == 1 }
  Sidekiq::RetrySet.new.each { |job| job.reschedule(Time.now) }
  wait_for("a dead job") { Sidekiq::DeadSet.new.size == 1 }
  wait_for("the heartbeat") { Sidekiq::ProcessSet.new.size == 1 }
  Process.kill("TERM", worker)
  abort "the worker has failed" unless Process.wait2(worker).last.success?
  squares = Sidekiq.redis { |redis| redis.lrange("squares", 0, -1) }.map(&:to_i).sort
  abort "squares: #{squares}" unless squares == (0..20).map { |number| number * number }
  stats = Sidekiq::Stats.new
  seen = [stats.processed, stats.failed, stats.enqueued, stats.scheduled_size]
  abort "statistics: #{seen}" unless seen == [23, 2, 0, 0]
end
