@echo off
rem Runs test_cluster.sh in the default distribution of WSL, and exits with its code: tests\test_cluster.bat [KELDA]
rem KELDA is a binary for Linux. Its path has forward slashes, and is absolute or starts at the top of the repository.
setlocal

rem Windows has a wsl.exe even without WSL, so only a command shows whether it works.
wsl.exe --exec true >nul 2>&1
if %ERRORLEVEL% neq 0 (
    echo test_cluster.bat needs WSL with a Linux distribution: run "wsl --install", then build Kelda in it. 1>&2
    exit /b 2
)

wsl.exe --cd "%~dp0.." --exec bash tests/test_cluster.sh %*
exit /b %ERRORLEVEL%
