module holdfast/porcupine

go 1.22
