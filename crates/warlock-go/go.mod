module warlock.example/warlock

go 1.19
