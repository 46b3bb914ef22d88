# complete.zsh FOLDER: types "tinykv-server --" and Tab into a zsh with the completions in FOLDER, and prints its screen.
zmodload zsh/zpty
zpty shell TERM=vt100 zsh -fi
zpty -w shell "fpath=($1 \$fpath); autoload compinit; compinit -uD; bindkey -e; LISTMAX=10000; PS1=ready\$((1+1))"
zpty -r shell screen '*ready2*'
zpty -w -n shell $'tinykv-server --\t'
zpty -r shell screen '*--zset-max-listpack-value*ready2*'
print -r -- ${screen//--/ }
zpty -d shell
