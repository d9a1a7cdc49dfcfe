cmake_minimum_required(VERSION 4.4)
project(lock C)

set(CMAKE_C_STANDARD 23)
set(CMAKE_C_STANDARD_REQUIRED ON)

find_package(ZooKeeper 3.9 REQUIRED COMPONENTS mt)
find_package(Threads REQUIRED)

add_executable(lock lock.c)
target_link_libraries(lock PRIVATE ZooKeeper::mt Threads::Threads)
